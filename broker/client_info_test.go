package broker

import (
	"bufio"
	"encoding/json"
	"io"
	"net"
	"runtime"
	"strings"
	"testing"
	"time"

	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// infoReader is a client that reads the broker's INFOs.
type infoReader struct {
	t    *testing.T
	conn net.Conn
	in   *bufio.Reader
}

// connectWithoutPing returns a client that has logged in, and has had no PONG.
func connectWithoutPing(t *testing.T, b *Broker, protocol string) infoReader {
	conn := testenv.MustGet[net.Conn](t)(net.Dial("tcp", b.Addr().String()))
	t.Cleanup(func() { conn.Close() })
	testenv.Must(t, conn.SetDeadline(time.Now().Add(testenv.Patience)))
	r := infoReader{t, conn, bufio.NewReader(conn)}
	r.exchange(`CONNECT {"verbose":true,"user":"a","pass":"a","protocol":`+protocol+"}\r\n", "+OK")
	return r
}

// exchange sends text, and returns the INFOs that arrive before a line.
func (r infoReader) exchange(text, last string) (infos []wire.InfoLine) {
	r.t.Helper()
	testenv.MustGet[int](r.t)(io.WriteString(r.conn, text))
	for {
		line := testenv.MustGet[string](r.t)(r.in.ReadString('\n'))
		if line == last+"\r\n" {
			return infos
		}
		if body, isInfo := strings.CutPrefix(line, "INFO "); isInfo {
			var info wire.InfoLine
			testenv.Must(r.t, json.Unmarshal([]byte(body), &info))
			infos = append(infos, info)
		}
	}
}

func (r infoReader) ping() []wire.InfoLine { return r.exchange("PING\r\n", "PONG") }

// wantInfo checks that exactly one INFO has arrived, and that it has a limit.
func (r infoReader) wantInfo(limit int64) wire.InfoLine {
	r.t.Helper()
	infos := r.ping()
	if len(infos) != 1 || infos[0].MaxPayload != limit {
		r.t.Fatalf("got %+v, want one INFO with max_payload %d", infos, limit)
	}
	return infos[0]
}

func limitedUser(brokerLimit, userLimit int) Config {
	return Config{MaxPayload: brokerLimit, Users: []User{{Name: "a", Proof: Password("a"), Limits: Limits{MaxPayload: userLimit}}}}
}

func reloadLimits(t *testing.T, b *Broker, brokerLimit, userLimit int) {
	cfg, changed := b.settings.Load().cfg, limitedUser(brokerLimit, userLimit)
	cfg.MaxPayload, cfg.Users = changed.MaxPayload, changed.Users
	testenv.Must(t, b.Reload(cfg))
}

func TestReloadAnnouncesMaxPayload(t *testing.T) {
	b := startTest(t, limitedUser(1000, 0))
	c, early, old := connectWithoutPing(t, b, "1"), connectWithoutPing(t, b, "1"), connectWithoutPing(t, b, "0")
	c.ping()
	account := c.wantInfo(1000).RemoteAccount
	old.ping()

	reloadLimits(t, b, 2000, 0)
	if info := c.wantInfo(2000); info.RemoteAccount != account {
		t.Errorf("the account is %q, want %q", info.RemoteAccount, account)
	}
	c.exchange("PUB a 2000\r\n"+strings.Repeat("x", 2000)+"\r\n", "+OK")
	if infos := append(early.ping(), old.ping()...); len(infos) > 0 {
		t.Errorf("a client that expects only a PONG has got %+v", infos)
	}
	early.wantInfo(2000)

	reloadLimits(t, b, 2000, 500)
	c.wantInfo(500)
	reloadLimits(t, b, 3000, 500)
	if infos := c.ping(); len(infos) > 0 {
		t.Errorf("the client's limit is the same, but it has got %+v", infos)
	}

	for _, client := range b.clients.all() {
		client.sendLameDuckInfo()
	}
	c.wantInfo(500)
	reloadLimits(t, b, 3000, 700)
	c.wantInfo(700)
}

// Whenever the reload comes, the client's last INFO has the new limit.
func TestReloadDuringTheFirstPong(t *testing.T) {
	b := startTest(t, limitedUser(1000, 0))
	for limit := 1001; limit <= 1200; limit++ {
		c := connectWithoutPing(t, b, "1")
		testenv.MustGet[int](t)(io.WriteString(c.conn, "PING\r\n"))
		for range limit % 20 * 5 {
			runtime.Gosched()
		}
		reloadLimits(t, b, limit, 0)
		c.exchange("", "PONG")
		if infos := c.ping(); len(infos) == 0 || infos[len(infos)-1].MaxPayload != int64(limit) {
			t.Fatalf("got %+v, want max_payload %d", infos, limit)
		}
		c.conn.Close()
	}
}
