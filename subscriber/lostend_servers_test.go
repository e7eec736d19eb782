//go:build slow

package subscriber_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"vigil/internal/testenv"
	"vigil/subscriber"
)

// syncedFiles has copies of directories of stopped servers. The key is the original.
type syncedFiles map[string]string

// save returns a function for restartAll, which copies the directories that match these patterns.
func (f syncedFiles) save(t *testing.T, patterns ...string) func(dir string) {
	return func(dir string) {
		for _, pattern := range patterns {
			for _, original := range testenv.MustGet[[]string](t)(filepath.Glob(filepath.Join(dir, "jetstream", pattern))) {
				f[original] = t.TempDir()
				testenv.Must(t, os.CopyFS(f[original], os.DirFS(original)))
			}
		}
	}
}

// putBack returns a function for restartAll, which loses all later changes of these directories.
func (f syncedFiles) putBack(t *testing.T) func(dir string) {
	return func(dir string) {
		for original, saved := range f {
			if strings.HasPrefix(original, dir+string(filepath.Separator)) {
				testenv.Must(t, os.RemoveAll(original))
				testenv.Must(t, os.CopyFS(original, os.DirFS(saved)))
			}
		}
	}
}

// The messages of the stream S, and the log of its replicas, without the consumers.
var streamFiles = []string{"*/streams/S/msgs", "*/_js_/S-*"}

// All replicas lose the stream's end, but its consumers keep their positions. The readers are back before the publishers.
func TestConsumersAheadOfThreeReplicas(t *testing.T) {
	t.Parallel()
	d := deploy(t, 3, nil, nil)
	d.add(t, "S", map[string]any{"num_replicas": 3}, "a")
	d.storeOnce(t, "a", 0, 3)
	synced := syncedFiles{}
	d.restartAll(t, synced.save(t, streamFiles...))
	d.storeOnce(t, "a", 3, 10)
	options := map[string]subscriber.ReplayOption{
		"durable": subscriber.Durable("durable"), "lateDurable": subscriber.Durable("lateDurable"),
		"workers": subscriber.Workers("workers"), "lateWorkers": subscriber.Workers("lateWorkers"),
	}
	late := []string{"lateDurable", "lateWorkers"} // these programs also lose power
	readers := make(map[string]*numberReader)
	for name, option := range options {
		readers[name] = readNumbers(t, d.url, "a", option, subscriber.FromBeginning())
	}
	for name, r := range readers {
		r.wantEachOnce(t, name, numbersIn(0, 10))
		d.awaitConsumer(t, name, consumerState.isFinished)
	}
	for _, name := range late {
		testenv.Must(t, readers[name].sub.Drain(within(t)))
	}

	d.restartAll(t, synced.putBack(t))
	for _, name := range late {
		d.awaitConsumer(t, name, consumerState.isFinished)
		readers[name] = readNumbers(t, d.url, "a", options[name], subscriber.FromBeginning())
	}
	for name := range readers {
		d.awaitConsumer(t, name, consumerState.isAsked)
	}
	d.storeOnce(t, "a", 100, 112)

	for name, r := range readers {
		hasAll := func() bool {
			got := r.numbers()
			return !slices.ContainsFunc(numbersIn(100, 112), func(n int) bool { return !slices.Contains(got, n) })
		}
		// Workers changes no consumer. It names the sequence for the operator's reset.
		hasReported := func() bool {
			return strings.HasSuffix(strings.ToLower(name), "workers") && strings.Contains(r.events.String(), "reset it to sequence 4,")
		}
		if !testenv.Poll(func() bool { return hasAll() || hasReported() }) {
			t.Errorf("%s got only %v:\n%v", name, r.numbers(), &r.events)
		}
		old := slices.DeleteFunc(r.numbers(), func(n int) bool { return n >= 100 })
		if slices.Contains(late, name) && len(old) > 0 || len(old) > 10 {
			t.Errorf("%s has repeated old messages: %v", name, r.numbers())
		}
	}
}

// The readers are back before the mirror's origin. The mirror then copies the same messages again, with their old times.
func TestMirrorCopiesItsEndAgain(t *testing.T) {
	t.Parallel()
	d := deploy(t, 1, nil, nil)
	d.add(t, "ORIGIN", nil, "a")
	d.add(t, "S", map[string]any{"mirror": map[string]string{"name": "ORIGIN"}})
	d.store(t, "a", 0, 3)
	d.awaitMessages(t, 3)
	synced := syncedFiles{}
	d.restartAll(t, synced.save(t, "*/streams/S"))
	d.store(t, "a", 3, 10)
	readers := []*numberReader{
		readNumbers(t, d.url, "a", subscriber.FromStream("S"), subscriber.FromBeginning()),
		readNumbers(t, d.url, "a", subscriber.FromStream("S"), subscriber.FromBeginning(), subscriber.Durable("d")),
	}
	for _, r := range readers {
		r.await(t, 0, 10)
	}
	d.awaitConsumer(t, "d", consumerState.isFinished)
	admin := connect(t, d.url, subscriber.Config{})
	archive := d.backUp(t, admin, "ORIGIN")
	admin.Close()

	// A missing origin stands for an unreachable one, for which the mirror would wait 40 s.
	d.api(t, "STREAM.DELETE.ORIGIN", nil)
	d.restartAll(t, synced.putBack(t))
	for _, r := range readers {
		r.events.NextThat(t, "the report of the lost end", func(e subscriber.Event) bool {
			return e.Kind == subscriber.EventCaughtUp && e.Err != nil
		})
	}
	d.add(t, "ORIGIN", nil, "a") // restore replaces a stream
	d.restore(t, "ORIGIN", archive)
	d.store(t, "a", 10, 13)
	for _, r := range readers {
		r.await(t, 0, 13)
	}
}
