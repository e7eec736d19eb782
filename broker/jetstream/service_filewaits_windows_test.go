package jetstream

import (
	"bytes"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/internal/store/vfs"
	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
)

// holdFile opens a file as another program would. share is the access that it leaves to others.
func holdFile(t *testing.T, path string, share uint32) (release func()) {
	t.Helper()
	name, err := syscall.UTF16PtrFromString(path)
	testenv.Must(t, err)
	h, err := syscall.CreateFile(name, syscall.GENERIC_READ, share, nil, syscall.OPEN_EXISTING, 0, 0)
	testenv.Must(t, err)
	release = sync.OnceFunc(func() { _ = syscall.CloseHandle(h) })
	t.Cleanup(release)
	return release
}

// waitLog is a log that signals the warnings about files in use.
type waitLog chan struct{}

func (l waitLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("waiting for a file")) {
		select {
		case l <- struct{}{}:
		default:
		}
	}
	return len(line), nil
}

// A backup program has files open while the broker starts, runs a checkpoint, stops, and deletes a stream.
func TestAnotherProgramHasFilesOpen(t *testing.T) {
	t.Parallel()
	dir, waits := t.TempDir(), make(waitLog, 1)
	path := func(name string) string { return filepath.Join(dir, storeDirName, name) }
	var b *broker.Broker
	var js nats.JetStreamContext
	start := func() {
		streams := New(Config{Dir: dir, Logger: slog.New(slog.NewTextHandler(waits, nil))}).(*streamService)
		streams.journalSize = 20_000
		var err error
		b, err = broker.Start(broker.Config{Host: "127.0.0.1", Port: broker.RandomPort, Participants: []broker.Participant{streams}})
		testenv.Must(t, err)
		js, err = streamtest.Connect(t, b.URL()).JetStream(nats.MaxWait(testenv.Patience))
		testenv.Must(t, err)
	}
	fillJournal := func(stream string) {
		_, err := js.Publish(stream, make([]byte, 25_000))
		testenv.Must(t, err)
	}
	start()
	for _, name := range []string{"A", "B"} {
		_, err := js.AddStream(&nats.StreamConfig{Name: name})
		testenv.Must(t, err)
		fillJournal(name)
	}
	stop(t, b)

	holdFile(t, path("lock"), syscall.FILE_SHARE_READ)
	releaseState := holdFile(t, path("streams/1/state"), syscall.FILE_SHARE_READ)
	releaseMessages := holdFile(t, path("streams/2/0"), syscall.FILE_SHARE_READ)
	start()
	if _, err := vfs.Dir(path("")); err == nil {
		t.Fatal("a second broker can lock the store")
	}
	_, err := js.GetMsg("B", 1)
	testenv.Must(t, err)
	testenv.Must(t, js.DeleteStream("B"))
	fillJournal("A")
	testenv.Await(t, "the checkpoint's warning", waits)
	fillJournal("A")
	stop(t, b)

	start()
	defer stop(t, b)
	if _, err := js.StreamInfo("B"); err == nil {
		t.Error("the deleted stream is back")
	}
	fillJournal("A")
	releaseState()
	releaseMessages()
	testenv.Eventually(t, "the removal of the deleted stream's files", func() bool {
		_, err := os.Stat(path("streams/2"))
		return os.IsNotExist(err)
	})
	for seq := range uint64(4) {
		_, err := js.GetMsg("A", seq+1)
		testenv.Must(t, err)
	}
}
