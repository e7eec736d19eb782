//go:build slow

package loadtest

import (
	"bufio"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"time"
)

// attackVariable holds the configuration of an attacking child process. So the attack
// shares no process with the broker or with the clients that measure it.
const attackVariable = "VIGIL_TEST_ATTACK"

// attack opens connections that all send the same data, as fast as possible. Then it
// replaces one after the other, so that the attack continues if the broker closes them.
type attack struct {
	Addr        string
	Connections int
	Pace        time.Duration // between two replacements
	// Action is a key of attackActions.
	Action string
}

// attackActions has a function for each kind of attack. It writes what one connection sends.
var attackActions = map[string]func(io.Writer){
	// Sends the first 64 KiB of a message of 1 MiB.
	"unfinished": func(w io.Writer) {
		fmt.Fprint(w, quietConnect+"PUB a 1048576\r\n", strings.Repeat("x", 64<<10))
	},
	// Subscribes and reads nothing.
	"stuck": func(w io.Writer) { fmt.Fprint(w, quietConnect+"SUB flood 1\r\n") },
	// Makes a million subscriptions.
	"subscriptions": func(w io.Writer) {
		out := bufio.NewWriterSize(w, 1<<16)
		fmt.Fprint(out, quietConnect)
		for i := range 1_000_000 {
			if _, err := fmt.Fprintf(out, "SUB orders.%d.new %d\r\n", i, i); err != nil {
				return
			}
		}
		_ = out.Flush()
	},
	// Makes a thousand subscriptions to every subject, and reads nothing.
	"amplification": func(w io.Writer) {
		var subs strings.Builder
		for i := range 1000 {
			fmt.Fprintf(&subs, "SUB > %d\r\n", i)
		}
		fmt.Fprint(w, quietConnect, subs.String())
	},
	// Sends the first half of a TLS handshake, for which the broker must do all the
	// computing.
	"TLS hellos": func(w io.Writer) { _, _ = w.Write(clientHello()) },
	// Sends a part of that.
	"half TLS hellos": func(w io.Writer) { _, _ = w.Write(clientHello()[:len(clientHello())/2]) },
	// Sends a wrong password for a slow check.
	"wrong logins": func(w io.Writer) { fmt.Fprint(w, `CONNECT {"user":"hashed","pass":"?"}`+"\r\n") },
	// Sends the start of its first operation.
	"hello": func(w io.Writer) { fmt.Fprint(w, `CONNECT {"verbose":`) },
}

// clientHello returns the first record of a TLS client.
var clientHello = sync.OnceValue(func() []byte {
	client, server := net.Pipe()
	go func() { // ends with the pipe
		_ = tls.Client(client, &tls.Config{InsecureSkipVerify: true}).Handshake()
	}()
	hello := make([]byte, 16<<10)
	n, _ := server.Read(hello)
	server.Close()
	return hello[:n]
})

// attackAsChild runs an attack until standard input ends. It prints a line when all
// connections have been opened.
func attackAsChild(config string) {
	var a attack
	if err := json.Unmarshal([]byte(config), &a); err != nil {
		panic(err)
	}
	go a.run(func() { fmt.Println("all") }) // ends with the process
	_, _ = io.Copy(io.Discard, os.Stdin)
}

func (a *attack) run(all func()) {
	const crew = 8
	pace := time.NewTicker(a.Pace)
	var first sync.WaitGroup
	for w := range min(crew, a.Connections) {
		first.Add(1)
		go func() { // ends with the process
			conns := make([]net.Conn, a.Connections)
			for round := 0; ; round++ {
				for i := w; i < a.Connections; i += crew {
					if conns[i] != nil {
						<-pace.C
						conns[i].Close()
					}
					conn, err := net.Dial("tcp", a.Addr)
					if err != nil {
						panic(err)
					}
					_ = conn.(*net.TCPConn).SetWriteBuffer(128 << 10)
					attackActions[a.Action](conn)
					conns[i] = conn
				}
				if round == 0 {
					first.Done()
				}
			}
		}()
	}
	first.Wait()
	all()
}
