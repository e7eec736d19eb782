package subscriber_test

import (
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// repeater passes the first message of the subject a to handle at least twice.
type repeater func(t *testing.T, p *slowPath, memory subscriber.Option, handle func(*subscriber.Msg))

func TestNextAttemptGetsStoredMessage(t *testing.T) {
	retry := func(m *subscriber.Msg) { m.Retry(time.Second) }
	exit := func(*subscriber.Msg) { runtime.Goexit() }
	overrun := func(*subscriber.Msg) { time.Sleep(2 * time.Second) }
	two := subscriber.Concurrency(2)
	ways := map[string]repeater{
		"Durable/Retry":      repeatInHandler(retry, asDurable),
		"Durable/break":      repeatInLoop(func() {}),
		"Durable/panic":      repeatInLoop(func() { panic("failed") }),
		"Workers/Retry":      repeatInHandler(retry, asWorkers),
		"Workers/Goexit":     repeatInHandler(exit, asWorkers, two),
		"Workers/JobTimeout": repeatInHandler(overrun, asWorkers, two, subscriber.JobTimeout(time.Second)),
	}
	for way, repeat := range ways {
		for name, memory := range map[string]subscriber.Option{"copies": {}, "Reuse": subscriber.Reuse()} {
			for _, size := range []int{10, 20_000} { // a large message is not stored in a block
				t.Run(fmt.Sprint(way, "/", name, "/", size), func(t *testing.T) { changeAndRepeat(t, repeat, memory, size) })
			}
		}
	}
}

func changeAndRepeat(t *testing.T, repeat repeater, memory subscriber.Option, size int) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		data := strings.Repeat("x", size)
		_, err := p.pub.StoreMsg(t.Context(), &publisher.Msg{Subject: "a", Header: subscriber.Header{"Key": {"stored"}}, Data: []byte(data)})
		testenv.Must(t, err)
		attempts := make(chan *subscriber.Msg, 10)
		repeat(t, p, memory, func(m *subscriber.Msg) {
			attempts <- m.Clone()
			clear(m.Data)
			m.Header["Key"][0] = "changed"
			m.Subject = "changed"
		})
		time.Sleep(5 * time.Second)
		if len(attempts) != 2 {
			t.Fatalf("%d attempts", len(attempts))
		}
		for range 2 {
			m := <-attempts
			if m.Subject != "a" || m.Header.Get("Key") != "stored" || string(m.Data) != data {
				t.Errorf("got %s, %v, %.10q", m.Subject, m.Header, m.Data)
			}
		}
	})
}

func repeatInHandler(fail func(*subscriber.Msg), opts ...subscriber.Option) repeater {
	return func(t *testing.T, p *slowPath, memory subscriber.Option, handle func(*subscriber.Msg)) {
		var calls atomic.Int64
		handler := func(m *subscriber.Msg) {
			handle(m)
			if calls.Add(1) == 1 {
				fail(m)
			}
		}
		p.program(t, handler, append([]subscriber.Option{memory}, opts...)...)
	}
}

func repeatInLoop(beforeBreak func()) repeater {
	return func(t *testing.T, p *slowPath, memory subscriber.Option, handle func(*subscriber.Msg)) {
		s := mustSubscribe(t, newCutReader(t, p.url, p.dial).Subscriber, "a", asDurable, memory)
		loop := func() {
			defer func() { _ = recover() }()
			for m, err := range s.Messages(within(t)) {
				testenv.Must(t, err)
				handle(m)
				beforeBreak()
				break
			}
		}
		loop()
		loop()
	}
}
