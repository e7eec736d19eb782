//go:build slow

package nofalsealarm_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// A slow handler pauses the reading for many times the heartbeat's bound. That must not look like a dead broker. If the
// broker's host vanishes meanwhile, the client detects it within the bound after reading has continued.
func TestConsumerHoldsTheConnection(t *testing.T) {
	t.Parallel()
	rig.Each(t, rig.BothModes, func(t *testing.T, mode fault.Mode, broker string) {
		h := rig.NewHost(t, mode, broker)
		beat := heartbeat.Within(600 * time.Millisecond)
		l := rig.Listen(t, h, subscriber.Config{Heartbeat: beat})
		gate := make(chan struct{})
		got := new(rig.Numbers)
		s, err := l.SubscribeFunc("numbers", func(m *subscriber.Msg) {
			<-gate
			got.Add(m.Data)
		}, subscriber.MaxPending(10, -1), subscriber.Block(testenv.Patience))
		testenv.Must(t, err)
		testenv.Must(t, l.Flush(t.Context()))

		pub, err := publisher.Connect(t.Context(), h.URL(), publisher.Config{KeepTrying: true})
		testenv.Must(t, err)
		defer pub.Close() // its error because of the vanished host does not matter
		const total = 200 // more than one read
		for k := range total {
			testenv.Must(t, pub.Publish(t.Context(), "numbers", fmt.Appendf(nil, "%d %s", k, strings.Repeat("x", 1024))))
		}
		testenv.Must(t, pub.Flush(t.Context()))
		// The handler may have one of the ten messages. The reader waits until half of the queue is free.
		testenv.Eventually(t, "the connection is held", func() bool { return s.Pending() >= 9 })
		held := time.Now()
		time.Sleep(4 * beat.Bound()) // long enough for a false alarm
		for _, kind := range []subscriber.EventKind{subscriber.EventSuspect, subscriber.EventLost} {
			for _, e := range l.Events.All(kind) {
				if e.ReceivedAt.After(held) {
					t.Errorf("while the connection was held: %v", e.Event)
				}
			}
		}

		place := l.Events.Len()
		vanished := h.Vanish(t)
		time.Sleep(2 * beat.Bound()) // the client may detect the loss even now, because its PINGs are not acknowledged
		close(gate)
		lost := l.Events.Await(t, place, subscriber.EventLost)
		if !lost.Loss.Cause.Stale() {
			t.Errorf("loss %v", lost.Loss)
		}
		h.ComeBack(t)
		resumed := l.Events.AwaitDeaf(t, place)
		if resumed.DeafFrom.After(vanished) {
			t.Errorf("deaf from %v after the connection was held, %v before the host vanished", resumed.DeafFrom.Sub(held), vanished.Sub(resumed.DeafFrom))
		}
		if st := l.Stats(); st.Dropped != 0 || st.Held < 6*beat.Bound() || st.Connection.Reconnects < 1 || st.Connection.Deaf != resumed.Deaf() {
			t.Errorf("stats %+v", st)
		}
		for k, n := range got.List(t) {
			if n != k {
				t.Fatalf("number %d came in place of %d", n, k)
			}
		}
	})
}

// A subscriber that is slightly slower than the publisher lags behind by the size of the kernel's buffers. After the
// broker has vanished, it still reads for seconds. Messages that others published meanwhile must be within the deaf
// window.
func TestConsumerLagsBehind(t *testing.T) {
	t.Parallel()
	rig.Each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		h := rig.NewHost(t, mode, broker)
		l := rig.Listen(t, h, subscriber.Config{})
		handled := make(chan struct{}, 1000)
		_, err := l.SubscribeFunc("films", func(*subscriber.Msg) {
			time.Sleep(10 * time.Millisecond) // far too short to count as a pause
			handled <- struct{}{}
		}, subscriber.MaxPending(2, -1), subscriber.Block(testenv.Patience))
		testenv.Must(t, err)
		testenv.Must(t, l.Flush(t.Context()))
		pub, err := publisher.Connect(t.Context(), h.URL(), publisher.Config{KeepTrying: true})
		testenv.Must(t, err)
		defer pub.Close() // its error because of the vanished host does not matter
		for range 100 {
			testenv.Must(t, pub.Publish(t.Context(), "films", make([]byte, 64<<10)))
		}
		testenv.Must(t, pub.Flush(t.Context()))
		for range 10 {
			testenv.Await(t, "a message is handled", handled)
		}
		place := l.Events.Len()
		h.Vanish(t)
		vanished := time.Now()
		l.Events.Await(t, place, subscriber.EventLost)
		h.ComeBack(t)
		resumed := l.Events.AwaitDeaf(t, place)
		t.Logf("%d more were handled after the host had vanished", len(handled))
		if late := resumed.DeafFrom.Sub(vanished); late > 0 {
			t.Errorf("deaf from %v after the host had vanished:\n%v", late, &l.Events)
		}
	})
}
