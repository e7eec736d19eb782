package broker_test

import (
	"bufio"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
)

// pausedHub accepts leaf nodes, and answers only their first PING. Its kernel acknowledges the others.
type pausedHub struct {
	url      string
	loggedIn chan net.Conn
}

// startPausedHub starts a hub whose INFO has the given further fields. If isAlone is set, it accepts only one connection.
func startPausedHub(t *testing.T, fields string, isAlone bool) pausedHub {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testenv.Must(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	hub := pausedHub{"nats-leaf://" + listener.Addr().String(), make(chan net.Conn, 1)}
	go func() { // ends with the listener, and with the leaf node's connection
		for more := true; more; more = !isAlone {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			t.Cleanup(func() { _ = conn.Close() })
			fmt.Fprintf(conn, `INFO {%s"headers":true,"server_id":%q}`+"\r\n", fields, hub.url)
			for lines := bufio.NewScanner(conn); lines.Scan(); {
				if strings.HasPrefix(lines.Text(), "CONNECT") {
					fmt.Fprint(conn, "INFO {}\r\n")
				}
				if lines.Text() == "PING" {
					fmt.Fprint(conn, "PONG\r\n")
					hub.loggedIn <- conn
					return
				}
			}
		}
	}()
	return hub
}

func TestLeafWaitsForPausedHub(t *testing.T) {
	const waiting, lost = "waiting for the paused server", "lost the hub"
	begin := func(t *testing.T, wait time.Duration, urls ...string) *leafLog {
		t.Parallel()
		remote := broker.LeafRemote{URLs: urls, DetectionTime: 400 * time.Millisecond, PausedWait: wait}
		_, log := startLeaf(t, broker.Config{Port: broker.RandomPort, LeafRemotes: []broker.LeafRemote{remote}})
		return log
	}
	t.Run("it continues", func(t *testing.T) {
		paused, other := startPausedHub(t, "", true), startPausedHub(t, "", false)
		log := begin(t, patience, paused.url, other.url)
		conn := testenv.Await(t, "the leaf node", paused.loggedIn)
		log.await(t, waiting, 1)
		fmt.Fprint(conn, "PONG\r\n")
		log.await(t, "answers again", 1)
		log.await(t, waiting, 2)
		if strings.Contains(log.String(), lost) {
			t.Error(log)
		}
	})
	t.Run("another server takes over", func(t *testing.T) {
		paused, other := startPausedHub(t, "", true), startPausedHub(t, "", false)
		log := begin(t, 100*time.Millisecond, paused.url, other.url)
		log.await(t, waiting, 1)
		testenv.Await(t, "the leaf node at the other hub", other.loggedIn)
	})
	for name, c := range map[string]struct {
		fields string
		wait   time.Duration
	}{"turned off": {"", -1}, "behind a proxy": {`"port":1,`, patience}} {
		t.Run(name, func(t *testing.T) {
			log := begin(t, c.wait, startPausedHub(t, c.fields, true).url)
			log.await(t, lost, 1)
			if strings.Contains(log.String(), waiting) {
				t.Error(log)
			}
		})
	}
}
