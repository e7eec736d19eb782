//go:build slow

package cli_test

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/natsserver"
)

func TestReqRepeatAfter(t *testing.T) {
	t.Parallel()
	url := natsserver.Start(t, server.Options{}).ClientURL()
	nc := testenv.MustGet[*nats.Conn](t)(natsclient.Connect(url))
	defer nc.Close()
	copies := map[string]int{}
	testenv.MustGet[*nats.Subscription](t)(nc.Subscribe("price.*", func(m *nats.Msg) {
		if copies[string(m.Data)]++; copies[string(m.Data)] > 2 && m.Subject == "price.late" {
			_ = m.Respond(m.Data)
		}
	}))
	testenv.Must(t, nc.FlushTimeout(testenv.Patience))
	if stdout, _ := run(t, 0, "req", "-s", url, "price.late", "{n}", "--count", "2", "--repeat-after", "20ms", "--timeout", "1m"); stdout != "1\n2\n" {
		t.Errorf("%q", stdout)
	}
	run(t, 3, "req", "-s", url, "price.never", "x", "--repeat-after", "20ms", "--timeout", "100ms")
	run(t, 2, "req", "-s", url, "price.late", "x", "--repeat-after", "20ms", "--replies", "2")
	run(t, 2, "req", "-s", url, "price.late", "x", "--repeat-after", "1h")
}
