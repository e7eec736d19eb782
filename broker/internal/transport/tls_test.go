package transport

import (
	"testing"
	"time"
)

// The first byte of a client, and its time, decide how a broker with TLS begins the connection.
func TestOpening(t *testing.T) {
	const never = time.Hour // the client sends nothing
	for _, c := range []struct {
		name  string
		tls   TLSPolicy
		first byte
		after time.Duration // when the first byte comes
		// want are the times of the expected steps. The last step ends the opening.
		want []time.Duration
		ends negotiationStep
	}{
		{"handshake", TLSPolicy{}, tlsHandshake, 1, []time.Duration{0, 1}, stepHandshake},
		{"no TLS", TLSPolicy{}, 'C', 1, []time.Duration{0, 1}, stepRefuse},
		{"silent", TLSPolicy{}, 0, never, []time.Duration{0, 10}, stepTimeout},
		{"may talk", TLSPolicy{AllowPlain: true}, 'C', 1, []time.Duration{0, 1}, stepPlain},
		{"a zero is a byte, too", TLSPolicy{AllowPlain: true}, 0, 1, []time.Duration{0, 1}, stepPlain},
		{"may listen", TLSPolicy{AllowPlain: true}, 0, never, []time.Duration{0, 10}, stepPlain},
		{"may shake hands", TLSPolicy{AllowPlain: true}, tlsHandshake, 1, []time.Duration{0, 1}, stepHandshake},
		{"first", TLSPolicy{HandshakeFirst: true}, tlsHandshake, 1, []time.Duration{1}, stepHandshake},
		{"first, silent", TLSPolicy{HandshakeFirst: true, AllowPlain: true}, 0, never, []time.Duration{10}, stepTimeout},
		{"first, in time", TLSPolicy{HandshakeFirst: true, InfoAfter: 5}, tlsHandshake, 1, []time.Duration{1}, stepHandshake},
		{"first, told", TLSPolicy{HandshakeFirst: true, InfoAfter: 5}, tlsHandshake, 6, []time.Duration{5, 6}, stepHandshake},
		{"first, told late", TLSPolicy{HandshakeFirst: true, InfoAfter: 20}, 0, never, []time.Duration{10, 10}, stepTimeout},
		{"too early", TLSPolicy{HandshakeFirst: true, InfoAfter: 5, AllowPlain: true}, 'C', 1, []time.Duration{1}, stepRefuse},
		{"told, and talks", TLSPolicy{HandshakeFirst: true, InfoAfter: 5, AllowPlain: true}, 'C', 6, []time.Duration{5, 6}, stepPlain},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.tls.Timeout = 10
			began := time.Now()
			now := began
			o := newTLSNegotiation(&c.tls, began)
			for i := 0; ; {
				first := noByte
				if now.Sub(began) >= c.after {
					first = int(c.first)
				}
				step := o.step(now, first)
				if step == stepWait {
					now = o.next()
					if came := began.Add(c.after); came.Before(now) {
						now = came
					}
					continue
				}
				if i == len(c.want) || now.Sub(began) != c.want[i] {
					t.Fatalf("step %d, %d, is at %d, want %d", i, step, now.Sub(began), c.want)
				}
				if i++; step == stepSendInfo {
					continue
				}
				if step != c.ends || i < len(c.want) {
					t.Errorf("ends with %d after %d steps, want %d after %d", step, i, c.ends, len(c.want))
				}
				return
			}
		})
	}
}
