package delivery

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"strconv"
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/mem"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// lagger is a subscriber that reads only when the test calls read.
type lagger struct {
	*testClient
	space     int
	got, want []byte
	sids      map[string]string // by subject
}

func (l *lagger) TryWrite(p []byte) (int, error) {
	n := min(len(p), l.space)
	l.space -= n
	l.got = append(l.got, p[:n]...)
	return n, nil
}

func (l *lagger) CallWritable(bool)             {}
func (l *lagger) Usage() (uint64, *mem.Account) { return l.ID, &l.Memory }
func (l *lagger) IsActive(time.Time) bool       { return false }
func (l *lagger) Evict()                        { l.Out.Discard() }

func (l *lagger) read(n int) {
	l.space = n
	for l.space > 0 && l.Out.PendingBytes() > 0 {
		l.Out.OnWritable()
	}
}

// laggingRig is an account whose budget counts only queued output.
type laggingRig struct {
	*testAccount
	budget *mem.Budget
	subs   []*lagger
}

func newLaggingRig() *laggingRig {
	r := &laggingRig{testAccount: newTestAccount()}
	r.budget = mem.NewBudget(-1, func() (users []mem.User) {
		for _, l := range r.subs {
			users = append(users, l)
		}
		return users
	})
	return r
}

func (r *laggingRig) add(t *testing.T, input string) *lagger {
	l := &lagger{testClient: addClient(t, r.testAccount, uint64(len(r.subs)+10), input)}
	l.useConn(l)
	l.Memory.Join(r.budget)
	t.Cleanup(l.Evict)
	r.subs = append(r.subs, l)
	return l
}

func (r *laggingRig) held() int {
	now, _ := r.budget.TakePeak()
	return int(now)
}

var randomSubjects = []string{"a", "b.b", "ccc"}

func (r *laggingRig) addRandom(t *testing.T, random *rand.Rand) {
	input := fmt.Sprintf("CONNECT {\"verbose\":false,\"headers\":%t}\r\n", random.IntN(3) > 0)
	sids := make(map[string]string)
	for i, subject := range randomSubjects {
		if random.IntN(4) == 0 {
			continue
		}
		queue := ""
		if random.IntN(12) == 0 {
			queue = fmt.Sprint("q", len(r.subs))
		}
		sids[subject] = strings.Repeat(strconv.Itoa(i), 1+random.IntN(3))
		input += fmt.Sprintf("SUB %s %s %s\r\n", subject, queue, sids[subject])
	}
	r.add(t, input).sids = sids
}

// randomMessage returns a PUB or HPUB, and adds it to the output that its subscribers expect.
func (r *laggingRig) randomMessage(random *rand.Rand, subject string) string {
	const header = "NATS/1.0\r\nA: b\r\n\r\n"
	payload := fmt.Sprint(random.Int()) + strings.Repeat("x", random.IntN(1<<random.IntN(13)))
	if random.IntN(200) == 0 {
		payload += strings.Repeat("y", random.IntN(2*stageFull))
	}
	reply := []string{"", "reply "}[random.IntN(2)]
	plain := fmt.Sprintf("%s%d\r\n%s\r\n", reply, len(payload), payload)
	prefix, full := "", plain
	if random.IntN(10) == 0 {
		prefix, full = "H", fmt.Sprintf("%s%d %d\r\n%s\r\n", reply, len(header), len(header+payload), header+payload)
	}
	for _, l := range r.subs {
		switch sid := l.sids[subject]; {
		case sid == "":
		case l.headers.Load():
			l.want = fmt.Appendf(l.want, "%sMSG %s %s %s", prefix, subject, sid, full)
		default:
			l.want = fmt.Appendf(l.want, "MSG %s %s %s", subject, sid, plain)
		}
	}
	return prefix + "PUB " + subject + " " + full
}

// Subscribers read, freeze and are evicted at random. Each gets exactly the bytes that a copy of its own would have. Its
// pending bytes are exact, the budget covers its queue, and all memory is free at the end.
func TestSharingAgainstModel(t *testing.T) {
	for seed := range uint64(testenv.Pick(2, 20, 600)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { checkSharing(t, rand.New(rand.NewPCG(seed, 1))) })
	}
}

func checkSharing(t *testing.T, random *rand.Rand) {
	r := newLaggingRig()
	for range 5 + random.IntN(4) {
		r.addRandom(t, random)
	}
	publishers := []*testClient{addClient(t, r.testAccount, 1, connectLine), addClient(t, r.testAccount, 2, connectLine)}
	hasShared := false
	for step := range 200 {
		l := r.subs[random.IntN(len(r.subs))]
		switch action := random.IntN(10); {
		case step == 150:
			r.budget.SetLimit(r.held() * 9 / 10)
			r.budget.Check()
			r.budget.SetLimit(-1)
		case action < 3:
			l.read(random.IntN(1 << (10 + random.IntN(10))))
		case action == 3:
			l.feed(t, wire.PingLine)
			l.want = append(l.want, wire.PongLine...)
		default:
			var batch strings.Builder
			for range 1 + random.IntN(2) {
				subject := randomSubjects[random.IntN(len(randomSubjects))]
				for range 1 + random.IntN(6) {
					batch.WriteString(r.randomMessage(random, subject))
				}
			}
			publishers[random.IntN(2)].feed(t, batch.String())
		}
		for _, l := range r.subs {
			hasShared = hasShared || l.Memory.Shared() > 0
			pending, want := l.Out.PendingBytes(), len(l.want)-len(l.got)
			if !l.Memory.IsEvicted() && (pending != want || r.held() < want) {
				t.Fatalf("step %d: %d bytes are pending, want %d; the budget counts %d", step, pending, want, r.held())
			}
		}
	}
	for _, l := range r.subs {
		l.read(math.MaxInt)
		if l.Memory.IsEvicted() {
			l.want = l.want[:len(l.got)]
		}
		if !bytes.Equal(l.got, l.want) {
			t.Errorf("client %d got %d bytes that differ from the expected %d", l.ID, len(l.got), len(l.want))
		}
	}
	if r.held() != 0 || !hasShared {
		t.Errorf("%d bytes are still counted; queues have shared: %t", r.held(), hasShared)
	}
}

func pubOf(subject string, size int) string {
	return fmt.Sprintf("PUB %s %d\r\n%s\r\n", subject, size, strings.Repeat("x", size))
}

func TestFrozenSubscribersShareMemory(t *testing.T) {
	for _, c := range []struct{ name, sub, batch string }{
		{"equal sids", "SUB a 1", strings.Repeat(pubOf("a", 1000), 10)},
		{"different sids", "SUB a #", strings.Repeat(pubOf("a", 1000), 10)},
		{"small batches", "SUB a #", pubOf("a", 100)},
		{"changing subjects", "SUB * #", pubOf("a", 1000) + pubOf("b", 1000)},
		{"headers", "SUB a #", "HPUB a 12 1012\r\nNATS/1.0\r\n\r\n" + strings.Repeat("x", 1000) + "\r\n"},
		{"queue groups", "SUB a q# #", pubOf("a", 1000)},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newLaggingRig()
			for i := range 10 {
				r.add(t, connectLine+strings.ReplaceAll(c.sub, "#", strconv.Itoa(i))+"\r\n")
			}
			publisher := addClient(t, r.testAccount, 1, connectLine)
			const queued = 1 << 20
			for r.subs[0].Out.PendingBytes() < queued {
				publisher.feed(t, c.batch)
			}
			if held := r.held(); held < queued || held > 2*queued {
				t.Errorf("10 queues of %d bytes use %d bytes", queued, held)
			}
		})
	}
}

// Shared memory is free only when all of its clients are evicted. Other clients stay.
func TestEvictionOfSharingSubscribers(t *testing.T) {
	r := newLaggingRig()
	modest := r.add(t, connectLine+"SUB b 1\r\n")
	for range 10 {
		r.add(t, connectLine+"SUB a 1\r\n")
	}
	publisher := addClient(t, r.testAccount, 1, connectLine+pubOf("b", 400_000))
	for range 200 {
		publisher.feed(t, pubOf("a", 10_000))
	}
	r.budget.SetLimit(1 << 20)
	r.budget.Check()
	if held := int64(r.held()); modest.Memory.IsEvicted() || held != modest.Memory.Held() {
		t.Errorf("%d bytes are counted, want only the %d of the modest client", held, modest.Memory.Held())
	}
}

func TestRareSubjectKeepsLittleMemory(t *testing.T) {
	r := newLaggingRig()
	rare := r.add(t, connectLine+"SUB rare 1\r\n")
	others := []*lagger{r.add(t, connectLine+"SUB * 1\r\n"), r.add(t, connectLine+"SUB * 1\r\n")}
	publisher := addClient(t, r.testAccount, 1, connectLine+pubOf("rare", 40_000))
	for range 50 {
		publisher.feed(t, pubOf("a", 100_000)+pubOf("rare", 1))
	}
	for _, l := range others {
		l.Out.Discard()
	}
	if held := r.held(); held > 1<<20 || int64(held) != rare.Memory.Held()+rare.Memory.Shared() {
		t.Errorf("%d bytes are counted for a queue of %d", held, rare.Out.PendingBytes())
	}
	rare.read(math.MaxInt)
	if got := len(messagesIn(t, rare.got)); got != 51 {
		t.Errorf("got %d messages, want 51", got)
	}
}

func TestSharingAllocatesNothing(t *testing.T) {
	if testenv.Race {
		t.Skip("with the race detector, pools drop elements")
	}
	r := newLaggingRig()
	for i := range 3 {
		r.add(t, fmt.Sprintf("%sSUB a %d\r\n", connectLine, i))
	}
	publisher := addClient(t, r.testAccount, 1, connectLine+pubOf("a", 100_000))
	var op wire.Op
	if _, err := publisher.parser.Next([]byte(pubOf("a", 1000)), &op); err != nil {
		t.Fatal(err)
	}
	allocations := testing.AllocsPerRun(100, func() {
		for range 200 {
			publisher.Publish(&op)
		}
		publisher.EndBatch()
		for _, l := range r.subs {
			l.got = l.got[:0]
			l.read(l.Out.PendingBytes() - 50_000) // the subscriber still lags
		}
	})
	if allocations > 0 {
		t.Errorf("%v allocations for a batch, want 0", allocations)
	}
}
