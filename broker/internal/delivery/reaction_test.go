package delivery

import (
	"strings"
	"testing"
)

// hookConn calls a function for each write.
type hookConn func(output string)

func (f hookConn) TryWrite(p []byte) (int, error) {
	f(string(p))
	return len(p), nil
}

func (hookConn) CallWritable(bool) {}

// One subscriber reacts to an order as soon as that is written to it. Whichever it is, and however many there are, no
// audit log gets the reaction first.
func TestReactionFollowsItsCause(t *testing.T) {
	for _, logs := range []int{2, 21, 200} {
		for _, place := range []int{0, logs / 2, logs - 1} {
			a, got := newTestAccount(), make([]string, logs)
			shop, payments := addClient(t, a, 1, connectLine), addClient(t, a, 2, connectLine)
			for i := range logs {
				if i == place {
					addClient(t, a, 3, connectLine+"SUB order.created 1\r\n").useConn(hookConn(func(string) {
						payments.feed(t, "PUB order.paid 0\r\n\r\n")
					}))
				}
				addClient(t, a, uint64(10+i), connectLine+"SUB order.* 1\r\n").useConn(hookConn(func(output string) { got[i] += output }))
			}
			const orders = 20 // the later ones use a cached route
			for range orders {
				shop.feed(t, "PUB order.created 0\r\n\r\n")
			}
			want := strings.Repeat("MSG order.created 1 0\r\n\r\nMSG order.paid 1 0\r\n\r\n", orders)
			for i := range logs {
				if got[i] != want {
					t.Fatalf("log %d of %d, with the reaction at %d: got %q", i, logs, place, got[i])
				}
			}
		}
	}
}
