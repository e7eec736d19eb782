package transport

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// A payload that looks like a request is none.
func TestScanFindsRequestsAndCountsMessages(t *testing.T) {
	pub := func(subject, reply, data string) string {
		return fmt.Sprintf("PUB %s %s %d\r\n%s\r\n", subject, reply, len(data), data)
	}
	pull := pub("$JS.API.CONSUMER.MSG.NEXT.S.c", "i", "{}")
	requests := []string{pull, pub("JS.shop.API.STREAM.DELETE.S", "i", ""), "HPUB $JS.hub.API.CONSUMER.DELETE.S.c i 12 12\r\nNATS/1.0\r\n\r\n\r\n"}
	others := []string{
		"PING\r\n", "SUB $JS.API.> 1\r\n", pub("a", "b", ""), pub("$JS.ACK.S.c.1", "i", "+ACK"), pub("log", "i", "\r\n"+pull),
		pub("large", "i", strings.Repeat("JS.", 30_000)),
	}
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		var output string
		var want, got []string
		for range random.IntN(8) {
			operation := others[random.IntN(len(others))]
			if random.IntN(4) == 0 {
				operation = requests[random.IntN(len(requests))]
				want = append(want, operation)
			}
			output += operation
		}
		buffer := []byte(output)
		s := scanBuffer(buffer, func(operation []byte) { got = append(got, string(operation)) })
		if !slices.Equal(got, want) || len(want) > 0 && lacksRequests(buffer) {
			t.Fatalf("seed %d: got %q, want %q", seed, got, want)
		}
		var scanned, counted published
		scanned.setNext(s)
		n := len(buffer) - random.IntN(2)*random.IntN(len(buffer)+1) // the socket may accept only a part
		if scanned.addWholeLocked(buffer, n, 0) != counted.addWholeLocked(buffer, n, 0) || scanned.sent != counted.sent {
			t.Fatalf("seed %d: %v with the scan, %v without", seed, scanned.sent, counted.sent)
		}
	}
}
