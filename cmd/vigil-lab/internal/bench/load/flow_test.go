//go:build slow

package load

import (
	"bytes"
	"slices"
	"testing"
	"testing/synctest"

	"vigil/cmd/vigil-lab/internal/bench/worker"
)

// The data that a flow publishes must match the deliveries that it expects, for every protocol: each chunk has complete
// messages, and all deliveries have the same length.
func TestFlows(t *testing.T) {
	flows := map[string]Flow{
		"one": SimpleFlow(1, 1, 16), "large": SimpleFlow(1, 1, 64<<10), "fan": SimpleFlow(4, 100, 128), "nobody": SimpleFlow(1, 0, 128),
		"subjects": ManySubjects(1000, 128), "wildcards": ManyWildcards(2000, 128), "queue": QueueFlow(), "headers": HeaderFlow(),
	}
	for name, f := range flows {
		for _, d := range []Dialect{NATS{}, Relay{}} {
			stride := f.deliverySize(d)
			for i := range f.Subjects {
				if n := len(d.AppendDelivery(nil, f.message(i, worker.Payload(f.size)))); n != stride {
					t.Fatalf("%s on %T: delivery %d has %d bytes, the first %d", name, d, i, n, stride)
				}
			}
			if numbered := d.AppendDelivery(nil, f.numberedMessage(f.publishers-1, 123456, worker.Payload(f.size))); len(numbered) != stride {
				t.Errorf("%s on %T: a numbered delivery has %d bytes, others %d", name, d, len(numbered), stride)
			}
			if total := f.chunk(d) * len(f.chunks(d)); total%len(f.Subjects) != 0 {
				t.Errorf("%s on %T: chunks of %d messages for %d subjects", name, d, total, len(f.Subjects))
			}
			if f.maxUndelivered(d) < int64(2*f.chunk(d)*f.publishers) {
				t.Errorf("%s on %T: %d messages ahead, chunks of %d", name, d, f.maxUndelivered(d), f.chunk(d))
			}
			if ahead := f.maxUndelivered(d) * int64(stride) * int64(f.deliveriesPerMessage()); ahead > 128<<20 {
				t.Errorf("%s on %T: %d bytes ahead", name, d, ahead)
			}
		}
	}
}

func TestWildcardsMatchOneEach(t *testing.T) {
	f := ManyWildcards(1000, 128)
	for i, subject := range f.Subjects {
		pattern := []byte(f.patterns[f.routes[i]])
		prefix, _, _ := bytes.Cut(pattern, []byte("*"))
		prefix, _, _ = bytes.Cut(prefix, []byte(">"))
		if !bytes.HasPrefix([]byte(subject), prefix) {
			t.Fatalf("%s is routed to %s", subject, pattern)
		}
	}
	if slices.IsSorted(f.Subjects) {
		t.Error("the subjects are in order")
	}
	again := ManyWildcards(1000, 128)
	if !slices.Equal(f.Subjects, again.Subjects) {
		t.Error("another run has another order")
	}
}

func TestDialects(t *testing.T) {
	plain := Message{Subject: "a.b", SID: 7, Payload: []byte("xyz")}
	headed := Message{Subject: "a.b", SID: 7, Header: "NATS/1.0\r\n\r\n", Payload: []byte("xyz")}
	for _, tc := range []struct {
		name      string
		got, want string
	}{
		{"PUB", string(NATS{}.AppendPublish(nil, plain)), "PUB a.b 3\r\nxyz\r\n"},
		{"HPUB", string(NATS{}.AppendPublish(nil, headed)), "HPUB a.b 12 15\r\nNATS/1.0\r\n\r\nxyz\r\n"},
		{"MSG", string(NATS{}.AppendDelivery(nil, plain)), "MSG a.b 7 3\r\nxyz\r\n"},
		{"HMSG", string(NATS{}.AppendDelivery(nil, headed)), "HMSG a.b 7 12 15\r\nNATS/1.0\r\n\r\nxyz\r\n"},
		{"SUB", string(NATS{}.AppendSubscribe(nil, "a.*", "", 7)), "SUB a.* 7\r\n"},
		{"SUB queue", string(NATS{}.AppendSubscribe(nil, "a.*", "q", 7)), "SUB a.* q 7\r\n"},
		{"relay", string(Relay{}.AppendDelivery(nil, plain)), "PUB a.b 3\r\nxyz\r\n"},
	} {
		if tc.got != tc.want {
			t.Errorf("%s: %q, want %q", tc.name, tc.got, tc.want)
		}
	}
}

// If subscribers receive everything, publishers wait for the slowest. If they share the messages, publishers wait for
// all together.
func TestWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, shared := range []bool{false, true} {
			w := newWindow(2, shared, 10)
			if !w.acquire(10) {
				t.Fatal("the window is closed from the beginning")
			}
			acquired := make(chan bool, 1)
			go func() { acquired <- w.acquire(5) }()
			w.deliver(0, 4)
			if shared {
				w.deliver(1, 1)
			} else {
				synctest.Wait()
				if len(acquired) > 0 {
					t.Fatal("did not wait for the slowest")
				}
				w.deliver(0, 1)
				w.deliver(1, 5)
			}
			if !<-acquired {
				t.Fatal("not acquired")
			}
			go func() { acquired <- w.acquire(100) }()
			w.stop()
			if <-acquired || w.published() != 15 {
				t.Fatalf("acquired after the end; %d published", w.published())
			}
		}
	})
}
