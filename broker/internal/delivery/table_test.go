package delivery

import (
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"

	"vigil/internal/testenv"
)

// A client sends an UNSUB with a maximum while several publishers are active, and then lowers the
// maximum. It gets exactly that many messages, and the subscription is removed.
func TestUnsubMaxIsExactWithManyPublishers(t *testing.T) {
	const publishers, batches, batch, first, second = 4, 40, 20, 3000, 2000
	rounds := testenv.Pick(60, 200, 200)
	exact := 0
	for round := 0; round < rounds || exact == 0; round++ { // on a busy machine, most UNSUBs come too late
		if round == 5000 {
			t.Fatal("every UNSUB came too late for this test")
		}
		b := newTestAccount()
		sub := addClient(t, b, 1, connectLine+"SUB a 1\r\n")
		var all sync.WaitGroup
		for i := range publishers {
			pub := addClient(t, b, uint64(2+i), connectLine)
			all.Go(func() {
				for range batches {
					pub.feed(t, strings.Repeat("PUB a 1\r\nx\r\n", batch))
				}
			})
		}
		for sub.stats.outMsgs.Load() == 0 {
			runtime.Gosched()
		}
		sub.feed(t, fmt.Sprintf("UNSUB 1 %d\r\n", first))
		sub.feed(t, fmt.Sprintf("UNSUB 1 %d\r\n", second))
		atUnsub := sub.stats.outMsgs.Load()
		all.Wait()
		got := sub.stats.outMsgs.Load()
		if atUnsub < second {
			exact++
			if got != second {
				t.Fatalf("round %d: %d messages, want %d", round, got, second)
			}
		}
		if n := sub.subs.Len(); n != 0 {
			t.Fatalf("round %d: the subscription still exists after %d messages", round, got)
		}
	}
}
