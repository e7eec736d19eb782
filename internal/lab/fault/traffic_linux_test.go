//go:build slow

package fault

import (
	"testing"
	"time"

	"vigil/internal/testenv"
)

// The byte and frame counts are exact, with and without impairments, and no other packets pass on
// an idle link.
func TestTrafficIsExact(t *testing.T) {
	testenv.NeedAll(t)
	if ranInOwnNetwork(t) {
		return
	}
	const (
		n       = 100
		payload = 58
		frame   = 14 + 20 + 8 + payload // Ethernet, IPv4, UDP
	)
	s := needSwitch(t)
	for name, h := range map[string]*Host{"plain": newHost(t, s, 2), "routed": newRouted(t, s, 3)} {
		there := listenDatagrams(t, h, h.Addr())
		here := listenDatagrams(t, nil, hostAddr(clientsHost))
		for _, im := range []Impairment{{}, {Delay: time.Millisecond}} {
			do(t, h.Impair(Both, im))
			frames, bytes, err := h.Traffic()
			do(t, err)
			here.send(t, there, n, payload)
			if got := len(there.receiveFor(t, n, bound)); got != n {
				t.Fatalf("%s: %d of %d arrived", name, got, n)
			}
			there.receive(t, 1) // returns after the duration silence
			moreFrames, moreBytes, err := h.Traffic()
			do(t, err)
			if moreFrames-frames != n || moreBytes-bytes != n*frame {
				t.Errorf("%s, %+v: %d datagrams of %d bytes on the wire were counted as %d frames, %d bytes",
					name, im, n, frame, moreFrames-frames, moreBytes-bytes)
			}
		}
		do(t, here.Close())
		do(t, there.Close())
	}
}
