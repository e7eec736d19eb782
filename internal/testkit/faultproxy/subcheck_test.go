package faultproxy

import (
	"slices"
	"testing"
	"time"

	"vigil/internal/protocol/wire"
)

// The broker gets a PING after each SUB, and the client gets only the PONGs for its own PINGs, wherever the
// data is split.
func TestAddedPingsAreInvisible(t *testing.T) {
	const (
		fromClient = "PING\r\nSUB a 1\r\nPUB x 9\r\nSUB c 3\r\n\r\nSUB b 2\r\nPING\r\n"
		toBroker   = "PING\r\nSUB a 1\r\nPING\r\nPUB x 9\r\nSUB c 3\r\n\r\nSUB b 2\r\nPING\r\nPING\r\n"
		forPublish = "-ERR 'Permissions Violation for Publish to \"x\"'\r\n"
		forLimit   = "-ERR 'maximum subscriptions exceeded'\r\n"
		fromBroker = "PONG\r\n" + forPublish + "PONG\r\nMSG a 1 4\r\nPONG\r\n" + forLimit + "PING\r\nPONG\r\nPONG\r\n"
		toClient   = "PONG\r\n" + forPublish + "MSG a 1 4\r\nPONG\r\n" + forLimit + "PING\r\nPONG\r\n"
	)
	now := time.Unix(1, 0)
	for size := 1; size <= len(fromBroker); size++ {
		r := &record{subs: map[string]*subscription{}, hasServerID: true}
		toTap := newTap(wire.FromClient)
		var got []byte
		for part := range slices.Chunk([]byte(fromClient), size) {
			ops := toTap.feed(part)
			for i := range ops {
				r.beforeSend(now, ToBroker, &ops[i])
				r.afterDelivery(ToBroker, &ops[i])
			}
			got = append(got, addPings(part, ops)...)
		}
		if string(got) != toBroker {
			t.Fatalf("parts of %d bytes: the broker got %q", size, got)
		}
		if subs := r.subscriptions((*subscription).inEffect); subs != nil {
			t.Fatalf("%q count before the broker's answer", subs)
		}

		filter := pongFilter{tap: newTap(wire.FromBroker)}
		got = nil
		for part := range slices.Chunk([]byte(fromBroker), size) {
			ops := filter.tap.feed(part)
			var isAdded []bool
			for i := range ops {
				isAdded = append(isAdded, r.afterAnswer(now, &ops[i]))
			}
			got = append(got, filter.remove(part, ops, isAdded)...)
		}
		if string(got) != toClient {
			t.Fatalf("parts of %d bytes: the client got %q", size, got)
		}
		if subs := r.subscriptions((*subscription).inEffect); !slices.Equal(subs, []string{"a"}) {
			t.Fatalf("parts of %d bytes: %q are in effect", size, subs)
		}
	}
}

// The -ERR for a subscription that a reload has removed is no answer to a new SUB.
func TestRemovedSubscription(t *testing.T) {
	now := time.Unix(1, 0)
	old := &subscription{subject: "a", accepted: now}
	young := &subscription{subject: "b"}
	r := &record{subs: map[string]*subscription{"1": old, "2": young}, pings: pingQueue{young}}
	answers := newTap(wire.FromBroker)
	for _, op := range answers.feed([]byte("-ERR 'Permissions Violation for Subscription to \"a\" (sid \"1\")'\r\nPONG\r\n")) {
		r.afterAnswer(now, &op)
	}
	if subs := r.subscriptions((*subscription).inEffect); !slices.Equal(subs, []string{"b"}) {
		t.Errorf("%q are in effect", subs)
	}
}
