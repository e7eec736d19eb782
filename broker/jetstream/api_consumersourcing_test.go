//go:build slow

package jetstream

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker/jetstream/internal/streamtest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// relay is a leaf node of nats-server and a client of Vigil. It passes on the messages of mirrors and
// sources. nats-server lets no client publish a message with an ack subject as its reply subject.
func relay(t *testing.T, vigil, leafPort string) {
	var goroutines, ready sync.WaitGroup
	t.Cleanup(goroutines.Wait)
	dial := func(address string) net.Conn {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = conn.Close() })
		return conn
	}
	client, leaf := dial(vigil), dial(leafPort)
	// read calls handle for each operation until the connection is closed. content is that of a message.
	read := func(conn net.Conn, hello string, handle func(args []string, content []byte)) {
		done := sync.OnceFunc(ready.Done)
		defer done()
		for r := bufio.NewReader(conn); ; {
			line, err := r.ReadString('\n')
			if err != nil {
				return
			}
			var content []byte
			args := strings.Fields(line)
			switch args[0] {
			case "INFO":
				_, _ = io.WriteString(conn, hello)
				hello = ""
			case "PING":
				_, _ = io.WriteString(conn, "PONG\r\n")
			case "PONG":
				done()
			case "MSG", "HMSG", "LMSG":
				size, _ := strconv.Atoi(args[len(args)-1])
				content = make([]byte, size+len("\r\n"))
				if _, err := io.ReadFull(r, content); err != nil {
					return
				}
			}
			handle(args, content)
		}
	}
	fromLeaf := func() {
		const hello = `CONNECT {"name":"relay","headers":true}` + "\r\nLS+ $JS.vigil.API.>\r\nLS+ $JS.FC.>\r\nPING\r\n"
		read(leaf, hello, func(args []string, content []byte) {
			switch verb := map[string]string{"LMSG": "PUB", "HMSG": "HPUB"}[args[0]]; {
			case args[0] == "LS+": // the subject is also the subscription's ID
				_, _ = fmt.Fprintf(client, "SUB %s %[1]s\r\n", args[1])
			case verb != "":
				_, _ = fmt.Fprintf(client, "%s %s\r\n%s", verb, strings.Replace(strings.Join(args[1:], " "), "$JS.vigil.", "$JS.", 1), content)
			}
		})
	}
	const connected = `CONNECT {"headers":true,"verbose":false,"echo":false,"protocol":1}` + "\r\nPING\r\n"
	fromClient := func() {
		read(client, connected, func(args []string, content []byte) {
			if verb := map[string]string{"MSG": "LMSG", "HMSG": "HMSG"}[args[0]]; verb != "" {
				if strings.HasPrefix(args[3], "$JS.ACK.") { // a leaf node gets the stored subject after the reply subject
					args[3] += "@" + args[1]
				}
				_, _ = fmt.Fprintf(leaf, "%s %s\r\n%s", verb, strings.Join(args[2:], " "), content)
			}
		})
	}
	for _, run := range []func(){fromClient, fromLeaf} {
		ready.Add(1)
		goroutines.Go(run) // ends when the test closes the connection
		ready.Wait()
	}
}

// nats-server mirrors and sources Vigil's streams: with a direct consumer, with one that Vigil makes
// durable, and with one that the user has created.
func TestStockCopiesStreams(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	check := func(_ any, err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	b, leafPort := start(t, ""), testenv.Port(t)
	stock := natsserver.Start(t, server.Options{JetStream: true, StoreDir: t.TempDir(),
		LeafNode: server.LeafNodeOpts{Host: "127.0.0.1", Port: leafPort, AuthTimeout: testenv.Patience.Seconds()}})
	nc := streamtest.Connect(t, b.URL())
	relay(t, nc.ConnectedAddr(), net.JoinHostPort("127.0.0.1", strconv.Itoa(leafPort)))
	origin, copies := newRecorder(t, b.URL()).js, newRecorder(t, stock.ClientURL())

	for _, c := range []struct {
		name, retention string
		source          bool
		consumer        string
	}{
		{"A", "limits", false, ""}, {"B", "limits", true, ""}, {"C", "workqueue", false, ""}, {"D", "interest", true, "mine"},
	} {
		// With max_ack_pending 3, the third message is acked without the wait for a heartbeat.
		askAPI(nc, "STREAM.CREATE."+c.name, fmt.Sprintf(`{"name":%q,"subjects":["%[1]s.*"],"storage":"memory","retention":%q%s}`,
			c.name, c.retention, map[bool]string{true: `,"consumer_limits":{"max_ack_pending":3}`}[c.retention != "limits"]))
		from := fmt.Sprintf(`"name":%q,"external":{"api":"$JS.vigil.API"}`, c.name)
		if c.consumer != "" {
			askAPI(nc, "CONSUMER.CREATE."+c.name+".mine", `{"stream_name":"`+c.name+`","config":{"durable_name":"mine","deliver_subject":"to","ack_policy":"flow_control"}}`)
			from += `,"consumer":{"name":"mine","deliver_subject":"to"}`
		}
		for i := range 3 {
			check(origin.Publish(ctx, fmt.Sprint(c.name, ".", i), nil))
		}
		askAPI(copies.nc, "STREAM.CREATE.COPY"+c.name, fmt.Sprintf(map[bool]string{
			false: `{"name":"COPY%s","storage":"memory","mirror":{%s}}`, true: `{"name":"COPY%s","storage":"memory","sources":[{%s}]}`}[c.source], c.name, from))
		reader, err := copies.js.CreateConsumer(ctx, "COPY"+c.name, jetstream.ConsumerConfig{Durable: "reader"})
		check(nil, err)
		for i := range 4 {
			subject := fmt.Sprint(c.name, ".", i)
			if i == 3 {
				check(origin.Publish(ctx, subject, nil))
			}
			m, err := reader.Next(jetstream.FetchMaxWait(testenv.Patience))
			check(nil, err)
			if m.Subject() != subject {
				t.Errorf("the copy has %s, want %s", m.Subject(), subject)
			}
		}
		// The fourth message was delivered, so the first three were acked.
		s, err := origin.Stream(ctx, c.name)
		check(nil, err)
		state := s.CachedInfo().State
		if direct := c.retention == "limits"; direct != (state.FirstSeq == 1) || direct != (state.Consumers == 0) {
			t.Errorf("stream %s with retention %s: %+v", c.name, c.retention, state)
		}
	}
}
