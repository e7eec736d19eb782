package broker

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/internal/service"
	"vigil/internal/protocol/wire"
	"vigil/internal/testkit/memnet"
)

// A participant reads nothing while it waits for the disk.
func TestParticipantOutlastsItsQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, err := memnet.New().Listen("broker:4222")
		if err != nil {
			t.Fatal(err)
		}
		b := startTest(t, Config{Listener: l})
		slow := b.connectParticipant(GlobalAccount, func() {}).(*participantConn)
		publisher := b.connectParticipant(GlobalAccount, func() {})
		defer slow.Close()
		defer publisher.Close()
		slow.client.Out.DropAbove(1500, func(int64) {})
		send := func(ops string, from service.Account) {
			if err := from.Send([]byte(ops)); err != nil {
				t.Fatal(err)
			}
		}
		publish := func(subject string) {
			send(fmt.Sprintf("MSG %s %[1]s 1000\r\n%s\r\n", subject, strings.Repeat("x", 1000)), publisher)
		}
		var got []string
		receive := func() {
			err := slow.Receive(func(op *wire.Op) {
				if op.Kind == wire.Pong {
					got = append(got, "PONG")
				} else {
					got = append(got, string(op.Subject))
				}
			})
			if err != nil {
				t.Fatal(err)
			}
		}

		send("SUB * 1\r\n", slow)
		publish("first")
		publish("second")
		publish("dropped")
		send(wire.PingLine, slow)
		time.Sleep(10 * b.cfg().WriteDeadline)
		receive()
		publish("later")
		receive()
		if want := "[first second PONG later]"; fmt.Sprint(got) != want {
			t.Errorf("got %v, want %s", got, want)
		}
	})
}
