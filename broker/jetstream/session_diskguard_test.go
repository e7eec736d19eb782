package jetstream

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker/internal/store/vfs"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
)

const mb = 1 << 20

func TestReserve(t *testing.T) {
	for _, c := range []struct{ configured, disk, want int64 }{
		{0, 200 * mb, 10 * mb},
		{0, 2000 * mb, 100 * mb},
		{0, 2_000_000 * mb, 256 * mb},
		{0, 10 * mb, mb},
		{50 * mb, 200 * mb, 50 * mb},
		{1, 6400 * mb, 64 * mb},
		{1, 2_000_000 * mb, 64 * mb},
		{-1, 128 * mb, 2 * mb},
	} {
		if got := reserve(c.configured, c.disk); got != c.want {
			t.Errorf("with %d MB configured, %d MB disk: the reserve is %d bytes, want %d", c.configured/mb, c.disk/mb, got, c.want)
		}
	}
}

// A full disk is reported once, even if its free space stays close to the limit. It is only
// reported again after there was space.
func TestFullDiskIsReportedOnce(t *testing.T) {
	var log bytes.Buffer
	disk := vfs.Space{Size: 200 * mb} // 10 MB of it are reserved
	g := diskGuard{path: "/data", space: func(string) vfs.Space { return disk }, log: slog.New(slog.NewTextHandler(&log, nil))}
	for _, step := range []struct {
		free       int64
		full       bool
		errors, ok int // number of log lines so far
	}{{100, false, 0, 0}, {9, true, 1, 0}, {11, true, 1, 0}, {9, true, 1, 0}, {14, true, 1, 0}, {15, false, 1, 1}, {11, false, 1, 1}, {9, true, 2, 1}} {
		disk.Free = step.free * mb
		g.measure(time.Now(), 0)
		if g.usable < 0 {
			g.reportFull(0)
		}
		lines := log.String()
		if got := strings.Count(lines, "level=ERROR"); g.full() != step.full || (g.problem() != "") != step.full || got != step.errors || strings.Count(lines, "level=INFO") != step.ok {
			t.Errorf("%d MB free: full %v, problem %q, log\n%s", step.free, g.full(), g.problem(), lines)
		}
	}
	if !strings.Contains(log.String(), "path=/data free=9.0MB kept_free=10.0MB size=200MB") {
		t.Error(log.String())
	}
}

// Streams can use most of a small disk. If it is full, /healthz returns 503. After a purge or the
// deletion of a stream, the space is free at once.
func TestSmallDisk(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	const size = 32 * mb
	if out, err := exec.Command("unshare", "-rm", "true").CombinedOutput(); err != nil {
		testenv.NeedHosts(t, fmt.Errorf("this system does not let tests mount a file system: %w %s", err, out))
	}
	port, monitor, dir := testenv.Port(t), testenv.Port(t), t.TempDir()
	child := startChild(t, port, monitor, dir, "unshare", "-rm", "sh", "-c", fmt.Sprintf(`mount -t tmpfs -o size=%d tmpfs "$0" && exec "$@"`, size), dir)
	defer func() {
		_ = child.Process.Kill()
		_ = child.Wait()
	}()
	js, err := jetstream.New(streamtest.Connect(t, fmt.Sprintf("nats://127.0.0.1:%d", port)))
	if err != nil {
		t.Fatal(err)
	}
	monitorAddr := fmt.Sprint("127.0.0.1:", monitor)
	health := func(query string) string { return askMonitor(t, monitorAddr, "/healthz"+query) }
	text := make([]byte, 500_000)
	for round, empty := range []func(jetstream.Stream) error{
		func(s jetstream.Stream) error { return s.Purge(t.Context()) },
		func(jetstream.Stream) error { return js.DeleteStream(t.Context(), "S") },
	} {
		stream, err := js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{Name: "S"})
		if err != nil {
			t.Fatal(err)
		}
		stored := 0
		for err == nil {
			_, err = js.Publish(t.Context(), "S", text)
			if err == nil {
				stored += len(text)
			}
		}
		if refusal := new(nats.APIError); !errors.As(err, &refusal) && !strings.Contains(err.Error(), "insufficient resources") {
			t.Errorf("round %d: refused with %v", round, err)
		}
		if stored < size*7/10 || stored > size { // on a busy machine, segments of the first round may still be there
			t.Errorf("round %d: %d MB were stored on a disk of %d MB", round, stored/mb, size/mb)
		}
		if got := health(""); !strings.HasPrefix(got, "503") || !strings.Contains(got, `"status": "unavailable"`) {
			t.Errorf("round %d, with a full disk: %s", round, got)
		}
		awaitSummary(t, monitorAddr, "critical", "1 client: streams refuse messages because the disk is full")
		for _, query := range []string{"?js-enabled-only=true", "?js-server-only=true"} {
			if got := health(query); !strings.HasPrefix(got, "200") {
				t.Errorf("round %d, with a full disk%s: %s", round, query, got)
			}
		}
		if err := empty(stream); err != nil {
			t.Fatal(err)
		}
		if _, err := js.CreateOrUpdateStream(t.Context(), jetstream.StreamConfig{Name: "S"}); err != nil {
			t.Fatal(err)
		}
		if _, err := js.Publish(t.Context(), "S", text); err != nil {
			t.Errorf("round %d: storing a message right after the others were removed: %v", round, err)
		}
		if got := health(""); !strings.HasPrefix(got, "200") {
			t.Errorf("round %d, with an empty disk: %s", round, got)
		}
		awaitSummary(t, monitorAddr, "ok", "1 client, no problem found")
	}
}
