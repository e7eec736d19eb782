package conformance

import (
	"context"
	"fmt"
	"io"
	"net"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testkit/memnet"
)

// systemClientGets runs f in virtual time, with a broker named hub and a client of its system account
// that subscribes to everything. It returns all that the client has received until the broker has stopped.
func systemClientGets(t *testing.T, f func(t *testing.T, b *broker.Broker, conn net.Conn)) (received string) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		l, err := n.Listen(memAddress)
		testenv.Must(t, err)
		b, err := broker.Start(broker.Config{Name: "hub", Listener: l, LameDuckGrace: time.Second, Users: []broker.User{
			{Name: "s", Account: broker.DefaultSystemAccount, Proof: broker.Password("s")},
		}})
		testenv.Must(t, err)
		defer b.Shutdown(context.Background())
		c := dialMem(t, n)
		_, err = io.WriteString(c.Conn, "CONNECT {\"verbose\":false,\"user\":\"s\",\"pass\":\"s\"}\r\nSUB > 1\r\n")
		testenv.Must(t, err)
		synctest.Wait()
		f(t, b, c.Conn)
		synctest.Wait()
		testenv.Must(t, b.Shutdown(context.Background()))
		testenv.Must(t, c.Conn.SetReadDeadline(time.Time{}))
		text, _ := io.ReadAll(c.In)
		received = strings.ReplaceAll(string(text), b.ID(), "ID")
	})
	return received
}

// The system account gets statistics every 10 s, and events before the broker stops.
func TestEventsOfServer(t *testing.T) {
	t.Parallel()
	received := systemClientGets(t, func(_ *testing.T, b *broker.Broker, _ net.Conn) {
		time.Sleep(11 * time.Second)
		go b.LameDuck(context.Background()) // ends with the broker
	})
	var got []string
	for _, m := range regexp.MustCompile(`MSG (\S+) .*\n.*"name":"hub"`).FindAllStringSubmatch(received, -1) {
		if !strings.HasSuffix(m[1], ".CONNECT") { // the client's own
			got = append(got, m[1])
		}
	}
	want := []string{"$SYS.SERVER.ID.STATSZ", "$SYS.ACCOUNT.$SYS.SERVER.CONNS", "$SYS.SERVER.ID.LAMEDUCK", "$SYS.SERVER.ID.SHUTDOWN"}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

// The broker does not answer requests for other servers.
func TestRequestsSelectServers(t *testing.T) {
	t.Parallel()
	for options, want := range map[string]bool{
		`{"server_name":"hu"}`:                     true,
		`{"server_name":"hu","exact_match":true}`:  false,
		`{"server_name":"hub","exact_match":true}`: true,
		`{"host":"elsewhere"}`:                     false,
		`{"cluster":"east"}`:                       false,
		`{"tags":["ssd"]}`:                         false,
		`{"domain":"edge"}`:                        false,
		`{"accounts":true}`:                        true,
	} {
		received := systemClientGets(t, func(t *testing.T, _ *broker.Broker, conn net.Conn) {
			_, err := fmt.Fprintf(conn, "PUB $SYS.REQ.SERVER.PING.JSZ answer %d\r\n%s\r\n", len(options), options)
			testenv.Must(t, err)
		})
		if answered := strings.Contains(received, "MSG answer "); answered != want {
			t.Errorf("%s: answered is %v, want %v", options, answered, want)
		}
	}
}
