package jetstream

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"vigil/broker/internal/store"
	"vigil/broker/internal/store/vfs"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/streamtest"
)

// If the configuration of a stream in an added account cannot be decoded, only that stream is stopped.
func TestAddAccountWithUnreadableStream(t *testing.T) {
	t.Parallel()
	path := t.TempDir()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	dir, err := vfs.Dir(filepath.Join(path, storeDirName))
	check(err)
	disk, err := store.Open(store.Config{FS: dir})
	check(err)
	disk.Create("A/BAD", store.Limits{}, []byte("not JSON"))
	check(errors.Join(disk.Take().Commit(), disk.Close(), dir.Close()))
	log, err := os.Create(filepath.Join(path, "log"))
	check(err)
	t.Cleanup(func() { check(log.Close()) })

	streams := NewFor(Config{Dir: path, Logger: slog.New(slog.NewTextHandler(log, nil))}, []Account{{Name: "B"}})
	_, clients := startWithAccounts(t, streams, nil, "A", "B", "C")
	want := func(account, request, text string) {
		t.Helper()
		if got := fmt.Sprint(streamtest.Ask(t, clients[account], request)); !strings.Contains(got, text) {
			t.Errorf("%s in account %s: %s, want %s", request, account, got, text)
		}
	}
	want("B", `$JS.API.STREAM.CREATE.S {"name":"S","storage":"memory"}`, "did_create:true")
	check(SetAccounts(streams, []Account{{Name: "A"}, {Name: "B"}, {Name: "C"}}))
	want("B", "S", "seq:1")
	want("C", "$JS.API.INFO", "streams:0")
	want("A", `$JS.API.STREAM.CREATE.S {"name":"S"}`, "did_create:true")
	want("A", `$JS.API.STREAM.CREATE.BAD {"name":"BAD"}`, api.ErrUnreadable.Description)
	logged, err := os.ReadFile(log.Name())
	check(err)
	if text := string(logged); strings.Count(text, "level=ERROR") != 1 || !strings.Contains(text, "stream=BAD account=A") {
		t.Errorf("the log has:\n%s", text)
	}
	failed := streams.(*streamService).Health()
	check(SetAccounts(streams, []Account{{Name: "B"}}))
	if removed := streams.(*streamService).Health(); failed.Problem == "" || removed.Problem != "" {
		t.Errorf("health with the account: %+v, without it: %+v", failed, removed)
	}
}
