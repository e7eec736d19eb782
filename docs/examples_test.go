//go:build slow

package docs

import (
	"bufio"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/publisher"
)

// The programs in the folder examples run, as its README says.
func TestExamples(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	runGo(t, "build", "-ldflags=-s -w", "-o", dir, "../examples/...")
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	start := func(t *testing.T, name, url string, args ...string) *bufio.Reader {
		program := exec.CommandContext(ctx, filepath.Join(dir, name), args...)
		program.Env = append(os.Environ(), "NATS_URL="+url)
		program.Stderr = t.Output()
		stdout, err := program.StdoutPipe()
		testenv.Must(t, err)
		testenv.Must(t, program.Start())
		t.Cleanup(func() { _, _ = program.Process.Kill(), program.Wait() })
		return bufio.NewReader(stdout)
	}

	t.Run("incident", func(t *testing.T) {
		out, err := exec.CommandContext(ctx, filepath.Join(dir, "incident")).CombinedOutput()
		want := regexp.MustCompile(`Vigil: +connected, has received order 1\n.* nats.go: connected, has received order 1\n` +
			`.* crash: .*\n.* lost: .*stale connection.*\n.* restart: .*\n.* resumed: .*may be missing.*\n.* publish: order 2\n` +
			`.* Vigil: +connected, has received order 2\n.* nats.go: connected, but has NOT received order 2.*\n$`)
		if err != nil || !want.Match(out) {
			t.Errorf("%v\n%s", err, out)
		}
	})
	t.Run("publish, subscribe and guard", func(t *testing.T) {
		b := brokertest.Start(t)
		outputs := map[string]*bufio.Reader{"subscribe": start(t, "subscribe", b.URL()), "guard": start(t, "guard", b.URL())}
		b.AwaitSubscribers(t, "orders.>", 2)
		start(t, "publish", b.URL())
		for name, output := range outputs {
			if line, err := output.ReadString('\n'); line != "orders.new: order 1\n" {
				t.Errorf("%s prints %q, %v", name, line, err)
			}
		}
	})
	t.Run("orders", func(t *testing.T) {
		b := brokertest.Start(t)
		start(t, "orders", b.URL())
		b.AwaitSubscribers(t, "books.total", 1)
		pub, err := publisher.Connect(ctx, b.URL(), publisher.Config{KeepTrying: true})
		testenv.Must(t, err)
		defer pub.Close()
		if total, err := pub.Request(ctx, "books.total", nil); err != nil || string(total.Data) != "0" {
			t.Errorf("the total is %v, %v", total, err)
		}
	})
	t.Run("orders --stream", func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		pub, err := publisher.Connect(ctx, b.URL(), publisher.Config{KeepTrying: true})
		testenv.Must(t, err)
		defer pub.Close()
		_, err = pub.EnsureStream(ctx, publisher.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
		testenv.Must(t, err)
		_, err = pub.Store(ctx, "orders.new", []byte(`{"id": 1, "cents": 250}`))
		testenv.Must(t, err)
		start(t, "orders", b.URL(), "--stream")
		testenv.Eventually(t, "the order from before the start", func() bool {
			total, err := pub.Request(ctx, "books.total", nil)
			return err == nil && string(total.Data) == "250"
		})
	})
}
