//go:build slow

package proxy_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// flow is a series of numbered messages. The names are those of the program's lines.
type flow string

const (
	feed    flow = "feed"
	sent    flow = "sent"
	replies flow = "reply"
	pulled  flow = "pull"
	watched flow = "watch"
	waits   flow = "waits"
	failed  flow = "failed"
	counted flow = "count"
	// The test itself records these.
	published flow = "published" // the sent messages that have arrived
	responses flow = "response"  // the client's replies
)

// message is a number, and when it was sent or received.
type message struct {
	n  int
	at time.Time
}

// record collects the messages of flows. It is safe for concurrent use.
type record struct {
	mu    sync.Mutex
	flows map[flow][]message // guarded by mu
}

func (r *record) add(f flow, m message) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.flows == nil {
		r.flows = make(map[flow][]message)
	}
	r.flows[f] = append(r.flows[f], m)
}

// messages returns a flow in the order of recording. The caller must not change it.
func (r *record) messages(f flow) []message {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.flows[f]
}

// last returns the zero value if the flow is empty.
func (r *record) last(f flow) message {
	if all := r.messages(f); len(all) > 0 {
		return all[len(all)-1]
	}
	return message{}
}

// client is a running client program.
type client struct {
	library
	record
	process *fault.Process
	sidecar *sidecar // nil without the proxy

	// Guarded by record.mu.
	reconnects []string // the addresses
	known      []string // the addresses of the servers that the client knew after each reconnect
	problems   []string // all other lines that are not messages
}

// startClients starts a program for each library, each with a proxy of its own.
func startClients(t *testing.T, c cluster.Cluster, tasks ...string) (clients []*client) {
	t.Helper()
	for _, l := range installedLibraries(t) {
		s := startSidecar(t, urlsOf(c))
		clients = append(clients, startClient(t, l, s, s.url, tasks))
	}
	return clients
}

// startClient starts a program. s may be nil.
func startClient(t *testing.T, l library, s *sidecar, url string, tasks []string) *client {
	t.Helper()
	c := &client{library: l, sidecar: s}
	t.Cleanup(func() { // runs after the end of the program
		if t.Failed() && s != nil {
			t.Logf("%s: reconnects %q, other lines %q, the proxy's log:\n%s", c.name, c.reconnects, c.problems, s.logText())
		}
	})
	command := testenv.MustGet[fault.Command](t)(l.program())
	command.Args, command.Stderr = slices.Concat(command.Args, []string{withLogin(url), l.name}, tasks), &lineWriter{handle: c.addLine}
	c.process = start(t, command)
	return c
}

func (c *client) addLine(line string) {
	var kind, value string
	var millis int64
	_, errLine := fmt.Sscan(line, &kind, &value, &millis)
	if n, err := strconv.Atoi(value); errLine == nil && err == nil {
		c.add(flow(kind), message{n, time.UnixMilli(millis)})
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch address := value[strings.LastIndexAny(value, "/@")+1:]; kind {
	case "reconnected":
		c.reconnects = append(c.reconnects, address)
	case "known":
		c.known = append(c.known, address)
	default:
		c.problems = append(c.problems, line)
	}
}

// await waits until holds returns true. It ends the test at once if the program or its proxy has ended.
func (c *client) await(t *testing.T, what string, holds func() bool) {
	t.Helper()
	var sidecarDone <-chan struct{}
	if c.sidecar != nil {
		sidecarDone = c.sidecar.Done()
	}
	testenv.Eventually(t, c.name+": "+what, func() bool {
		select {
		case <-c.process.Done():
			t.Fatalf("%s: the program has ended before %s: %v", c.name, what, c.process.Err())
		case <-sidecarDone:
			t.Fatalf("%s: the proxy has ended before %s: %v", c.name, what, c.sidecar.Err())
		default:
		}
		return holds()
	})
}

// awaitFlows waits until each flow has a few messages after a time.
func (c *client) awaitFlows(t *testing.T, after time.Time, flows ...flow) {
	t.Helper()
	const few = 5
	for _, f := range flows {
		c.await(t, "messages of the flow "+string(f), func() bool {
			all := c.messages(f)
			return len(all) >= few && all[len(all)-few].at.After(after)
		})
	}
}

// awaitResume returns the first deaf window that is reported after a time.
func (c *client) awaitResume(t *testing.T, after time.Time) (resumed event) {
	t.Helper()
	c.await(t, "the event resumed", func() bool {
		windows := c.sidecar.deafWindows()
		i := slices.IndexFunc(windows, func(e event) bool { return e.Time.After(after) })
		if i >= 0 {
			resumed = windows[i]
		}
		return i >= 0
	})
	return resumed
}
