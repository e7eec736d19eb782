//go:build slow

package proxy_test

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
)

// lineWriter calls handle with each complete line.
type lineWriter struct {
	handle func(line string)
	rest   []byte
}

func (w *lineWriter) Write(p []byte) (int, error) {
	w.rest = append(w.rest, p...)
	for {
		line, rest, ok := bytes.Cut(w.rest, []byte("\n"))
		if !ok {
			return len(p), nil
		}
		w.handle(string(line))
		w.rest = rest
	}
}

// event is a line of "vigil proxy --json".
type event struct {
	Event, Client, Server, Cause, Text string
	Time                               time.Time
	DeafFrom                           time.Time `json:"deaf_from"`
	DeafTo                             time.Time `json:"deaf_to"`
}

// sidecar is a running "vigil proxy".
type sidecar struct {
	*fault.Process
	url string

	mu sync.Mutex

	// Guarded by mu.
	log    []string
	events []event
}

func startSidecar(t testing.TB, servers string, flags ...string) *sidecar {
	t.Helper()
	s := new(sidecar)
	s.Process = start(t, fault.Command{
		Path: commands.Path(t, "vigil"), Args: append([]string{"proxy", "--server", servers, "--listen", "0", "--json"}, flags...),
		Stderr: &lineWriter{handle: s.addLine},
	})
	var listening event
	testenv.Must(t, json.Unmarshal([]byte(s.URL()), &listening))
	s.url = listening.Server
	return s
}

func (s *sidecar) addLine(line string) {
	var e event
	_ = json.Unmarshal([]byte(line), &e) // other lines, such as those of a panic, are only for the log
	s.mu.Lock()
	defer s.mu.Unlock()
	s.log, s.events = append(s.log, line), append(s.events, e)
}

func (s *sidecar) logText() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.log, "\n")
}

// stalls returns the events "stalled".
func (s *sidecar) stalls() []event {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.events), func(e event) bool { return e.Event != "stalled" })
}

// deafWindows returns the events "resumed" that have a deaf window.
func (s *sidecar) deafWindows() []event {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.events), func(e event) bool { return e.Event != "resumed" || !e.DeafTo.After(e.DeafFrom) })
}
