package jetstream

import (
	"testing"
	"time"

	"vigil/broker/internal/service"
)

// stallingAccount has a slow subscriber.
type stallingAccount struct{ service.Account }

func (stallingAccount) Send([]byte) error {
	time.Sleep(minStall)
	return nil
}

func TestSlowSubscriberStallsTheSessionOnlyOnce(t *testing.T) {
	c := &accountConn{Account: stallingAccount{}, engine: newTestEngine(t).engine}
	s := &session{service: &streamService{}, conns: []*accountConn{c}, doneJobs: make(chan commitJob, 1)}
	begun := time.Now()
	c.engine.out.Early = []byte("a delivery")
	s.sendItself()
	s.finishJob(<-s.doneJobs)
	if s.maySendItself(begun) {
		t.Error("after a stall, the session still sends its output itself")
	}
	if !s.maySendItself(time.Now().Add(stallMemory)) {
		t.Error("the session never sends its output itself again")
	}
}
