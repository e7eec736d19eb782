//go:build slow

package jetstream

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
)

// Both brokers restore the backups of both, and those in the format of older nats-servers.
func TestBackupBetweenBrokers(t *testing.T) {
	t.Parallel()
	p := brokerPair{t: t, dirs: [2]string{t.TempDir(), t.TempDir()}}
	p.start()
	defer func() { p.stop() }()
	p.createKept()
	archives, wants := make(map[string][]byte), make(map[string][]string)
	for i, name := range []string{"Vigil", "nats-server"} {
		fillForBackup(t, p.sides[i].conn)
		wants[name], archives[name] = describeBackup(t, p.sides[i].conn), takeBackup(t, p.sides[i].conn)
	}
	dir := filepath.Join(p.dirs[1], "jetstream", "$G", "streams", "B")
	testenv.Eventually(t, "nats-server's compression of its first block", func() bool {
		block, _ := os.ReadFile(filepath.Join(dir, "msgs", "1.blk"))
		return bytes.HasPrefix(block, []byte("cmp"))
	})
	p.stop()
	wants["files"], archives["files"] = wants["nats-server"], streamtest.Compress(streamtest.TarOf(storeFiles(t, dir)))
	p.start()
	for _, from := range []string{"nats-server", "files", "Vigil"} {
		for i, to := range []string{"Vigil", "nats-server"} {
			nc := p.sides[i].conn
			mustAsk(t, nc, "$JS.API.STREAM.DELETE.B")
			mustAsk(t, nc, sendChunks(t, nc, archives[from]))
			for n, line := range describeBackup(t, nc) {
				if line != wants[from][n] {
					t.Errorf("from %s to %s:\n have %.300s\n want %.300s", from, to, line, wants[from][n])
				}
			}
		}
	}
	p.stop()
	p.start()
	nc := p.sides[0].conn
	if have := describeBackup(t, nc); !slices.Equal(have, wants["Vigil"]) {
		t.Errorf("after a restart:\n have %.200q\n want %.200q", have, wants["Vigil"])
	}
	if ack := mustAsk(t, nc, "b.even id:6"); ack["duplicate"] != true {
		t.Errorf("a message with a restored ID: %v", ack)
	}
}
