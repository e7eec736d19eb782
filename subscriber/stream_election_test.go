package subscriber_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"regexp"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

var pullRequest = regexp.MustCompile(`CONSUMER\.MSG\.NEXT\.\S+ (\S+)`)

// electionConn is a connection whose requests to JetStream reach no server during an election.
type electionConn struct {
	net.Conn
	refused chan struct{} // has a value after such a request

	mu         sync.Mutex
	isElecting bool
	pullReply  string
}

func (c *electionConn) Write(b []byte) (int, error) {
	c.mu.Lock()
	if match := pullRequest.FindSubmatch(b); match != nil {
		c.pullReply = string(match[1])
	}
	if c.isElecting && bytes.Contains(b, []byte("$JS.API.")) {
		b = bytes.ReplaceAll(b, []byte("$JS.API."), []byte("$JS.OFF."))
		select {
		case c.refused <- struct{}{}:
		default:
		}
	}
	c.mu.Unlock()
	return c.Conn.Write(b)
}

func (c *electionConn) setElecting(isElecting bool) (pullReply string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isElecting = isElecting
	return c.pullReply
}

func TestReaderStartsAtTheNewLeadersNotice(t *testing.T) {
	for name, option := range map[string]subscriber.ReplayOption{"Durable": subscriber.Durable("a"), "Workers": subscriber.Workers("a")} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := startShop(t, publisher.StreamConfig{})
				conn := &electionConn{Conn: testenv.MustGet[net.Conn](t)(s.InProcessConn()), refused: make(chan struct{}, 1)}
				dial := func(context.Context, string, string) (net.Conn, error) { return conn, nil }
				sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), s.URL(), subscriber.Config{Dial: dial}))
				defer sub.Close()
				handled := make(chan struct{}, 1)
				_, err := sub.SubscribeFunc("orders.new", func(*subscriber.Msg) { handled <- struct{}{} }, subscriber.Replay(option))
				testenv.Must(t, err)

				conn.setElecting(true)
				time.Sleep(2 * time.Minute) // the open request expires, and the reader's pauses grow
				s.store(t, "orders.new", 1)
				<-conn.refused
				<-conn.refused
				time.Sleep(10 * time.Millisecond) // a pause has just begun

				leader := testenv.MustGet[net.Conn](t)(s.InProcessConn())
				defer leader.Close()
				go io.Copy(io.Discard, leader) // ends with the connection
				const notice = "NATS/1.0 409 Leadership Change\r\n\r\n"
				_, err = fmt.Fprintf(leader, "CONNECT {\"headers\":true}\r\nHPUB %s %d %[2]d\r\n%s\r\n", conn.setElecting(false), len(notice), notice)
				testenv.Must(t, err)
				select {
				case <-handled:
				case <-time.After(100 * time.Millisecond):
					t.Error("the reader still pauses")
				}
			})
		})
	}
}
