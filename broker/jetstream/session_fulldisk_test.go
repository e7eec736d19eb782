package jetstream_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/brokertest"
	"vigil/broker/internal/store/vfs"
	"vigil/broker/jetstream"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
)

// While the disk is full, new messages for streams on disk are refused, and those for streams in
// memory are stored. A message larger than the free space is refused before it is written.
func TestFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const mb = 1 << 20
		streams := jetstream.New(jetstream.Config{Dir: t.TempDir()})
		var free atomic.Int64
		free.Store(100 * mb)
		jetstream.SetDiskSpace(streams, func(string) vfs.Space { return vfs.Space{Free: free.Load(), Size: 200 * mb} })
		b := brokertest.Start(t, brokertest.Config{Broker: broker.Config{Participants: []broker.Participant{streams}}})
		nc := testenv.MustGet[*nats.Conn](t)(nats.Connect("", nats.InProcessServer(b)))
		defer nc.Close()
		for _, storage := range []string{"file", "memory"} {
			if got := streamtest.Ask(t, nc, fmt.Sprintf(`$JS.API.STREAM.CREATE.%s {"name":%[1]q,"storage":%[1]q}`, storage)); got["error"] != nil {
				t.Fatal(got)
			}
		}
		large := " " + strings.Repeat("x", mb/2)
		for _, step := range []struct {
			free  int64
			text  string
			taken bool
		}{{100 * mb, "", true}, {9 * mb, "", false}, {10*mb + 10_000, "", true}, {10*mb + 10_000, large, false}, {12 * mb, large, true}, {0, "", false}, {20 * mb, "", true}} {
			free.Store(step.free)
			time.Sleep(jetstream.MaxMeasurementAge) // the next message finds a measurement of at least this age
			if got := streamtest.Ask(t, nc, "file"+step.text); (got["error"] == nil) != step.taken || !step.taken && got["error"].(map[string]any)["err_code"] != 10023. {
				t.Errorf("with %d bytes free, storing %d bytes: %v", step.free, len(step.text), got)
			}
			if got := streamtest.Ask(t, nc, "memory"); got["error"] != nil {
				t.Errorf("with %d bytes free, storing in memory: %v", step.free, got)
			}
		}
	})
}

// A purge frees the files at once if the disk is full, also before any message was refused.
func TestPurgeFreesFilesOnFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const mb = 1 << 20
		dir := t.TempDir()
		streams := jetstream.New(jetstream.Config{Dir: dir})
		var free atomic.Int64
		free.Store(100 * mb)
		jetstream.SetDiskSpace(streams, func(string) vfs.Space { return vfs.Space{Free: free.Load(), Size: 200 * mb} })
		b := brokertest.Start(t, brokertest.Config{Broker: broker.Config{Participants: []broker.Participant{streams}}})
		nc := testenv.MustGet[*nats.Conn](t)(nats.Connect("", nats.InProcessServer(b)))
		defer nc.Close()
		streamtest.Ask(t, nc, `$JS.API.STREAM.CREATE.S {"name":"S"}`)
		streamtest.Ask(t, nc, "S "+strings.Repeat("x", mb/2))
		segment := filepath.Join(dir, "vigil-store", "streams", "1", "0")
		_, err := os.Stat(segment)
		testenv.Must(t, err)

		free.Store(0)
		time.Sleep(jetstream.MaxMeasurementAge)
		answer := streamtest.Ask(t, nc, "$JS.API.STREAM.PURGE.S")
		_, err = os.Stat(segment)
		if !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("the file of the message is not removed (%v) after the answer %v", err, answer)
		}
	})
}
