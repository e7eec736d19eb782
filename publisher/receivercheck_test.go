package publisher

import (
	"context"
	"errors"
	"net"
	"testing"
	"time"
)

// After the client has begun to close, lost messages stay in the tracker, and Close counts them: it is not certain that
// an event would still be delivered.
func TestReceiverCheckReportsNothingAfterTheEnd(t *testing.T) {
	p, err := Connect(t.Context(), "broker:4222", Config{NeedReceiver: true, NoWait: true,
		Dial: func(context.Context, string, string) (net.Conn, error) { return nil, errors.New("no broker") }})
	if err != nil {
		t.Fatal(err)
	}
	if err := p.client.Close(); err != nil {
		t.Fatal(err)
	}
	now := time.Now()
	tracker := &p.receiverCheck.tracker
	tracker.add(&trackedMsg{subject: "orders", sendNumber: 1, done: func(error) {}})
	tracker.noResponders(1, now)
	p.receiverCheck.emitNoReceiver(now)
	if n := tracker.countLeft(1).Messages; n != 1 {
		t.Errorf("%d messages are left, want 1", n)
	}
}
