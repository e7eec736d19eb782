package proxy

import (
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/failover/liveness"
	"vigil/internal/protocol/wire"
)

func TestNothingFollowsAPartOfAMessage(t *testing.T) {
	part, out := msg(1 << 20)[:3*maxBatch], new(strings.Builder)
	r := stubRelay(wire.FromBroker, &stubConn{in: []byte(part), nextRead: unlimited}, out)
	err := drain(r)
	if sendErr := r.to.send(batch{data: pingLine}); err != io.EOF || sendErr == nil || out.String() != part {
		t.Errorf("%d of %d bytes; %v, and then %v", out.Len(), len(part), err, sendErr)
	}
}

// The server cannot get a PING while its client pauses in the middle of a message.
func TestPauseInsideAMessageIsNoLoss(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, lost := newPeer(&stubConn{out: io.Discard}), make(chan *connection.Loss)
		server.beginMessage(connection.Tally{})
		inBackground(func() { lost <- server.watcher(heartbeat.Default(), func(liveness.Decision) {}).Run(nil) })
		time.Sleep(time.Minute)
		server.endMessage(nil)
		ended := time.Now()
		if took := (<-lost).At.Sub(ended); took <= 0 || took > 2*time.Second {
			t.Errorf("a silent server is stale %v after the message", took)
		}
	})
}

func TestSpoolsShareALimit(t *testing.T) {
	memory, kept, data := &budget{limit: 5 * spoolBlock}, 0, make([]byte, 2*spoolBlock)
	for range 4 {
		nc, _ := net.Pipe()
		s := &newPeer(nc).spool
		s.leave(memory)
		n, err := s.Write(data)
		if kept += n; (err == nil) != (n == len(data)) {
			t.Errorf("%d bytes, %v", n, err)
		}
	}
	if kept != 5*spoolBlock {
		t.Errorf("%d bytes are kept", kept)
	}
}
