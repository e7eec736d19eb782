package integration_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/pki"
	"vigil/publisher"
	"vigil/subscriber"
)

// countEnv makes the broker's process also count uploads. So the narrow link does not affect the counting.
const countEnv = "VIGIL_INTEGRATION_COUNT"

// Uploads are published to uploadSubject. The answer to a request to countSubject is the uploadCount of all messages
// before it.
const (
	uploadSubject = "upload.data"
	countSubject  = "upload.count"
)

// uploadCount is the content of the received uploads.
type uploadCount struct {
	Messages, Bytes int
	// Disorder is the number of messages that did not follow their predecessor.
	Disorder int
}

// countFromWithin counts until the process ends.
func countFromWithin(addr string, trust *tls.Config) {
	sub, err := subscriber.Connect(context.Background(), addr, subscriber.Config{KeepTrying: true, TLS: trust})
	if err != nil {
		fmt.Fprintln(os.Stderr, "count:", err)
		return
	}
	var got uploadCount
	next := 0
	_, err = sub.SubscribeFunc("upload.*", func(m *subscriber.Msg) { // one subscription for both, so that the answer counts all earlier data
		if m.Subject == countSubject {
			answer, _ := json.Marshal(got) // plain integers
			_ = m.Respond(context.Background(), answer)
			return
		}
		n := -1
		_, _ = fmt.Sscan(string(m.Data[:min(len(m.Data), 20)]), &n)
		if n != next {
			got.Disorder++
		}
		next = n + 1
		got.Messages++
		got.Bytes += len(m.Data)
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, "count:", err)
	}
}

// uplink is a narrow link to a broker, with the settings of its clients.
type uplink struct {
	broker    string // secureBroker for one with TLS
	rate      int64  // to the broker, in bits per second
	confirmed bool
	receiving bool // there is also a subscriber on this link
}

func (u uplink) String() string {
	s := fmt.Sprintf("%d Mbit/s, %s", u.rate/1e6, u.broker)
	if u.confirmed {
		s += ", Confirmed"
	}
	if u.receiving {
		s += ", receiving"
	}
	return s
}

// uplinks returns all combinations of rates and brokers.
func uplinks() (all []uplink) {
	for _, rate := range []int64{1e6, 2e6, 10e6} {
		for _, broker := range append(lab.Brokers(), secureBroker) {
			all = append(all, uplink{broker: broker, rate: rate})
		}
	}
	return all
}

// upload publishes messages of all sizes as fast as its link allows.
type upload struct {
	uplink
	*publisher.Publisher
	events   eventLog
	host     *host
	trust    *tls.Config // nil for plain text
	listener *listener   // nil if there is no subscriber
	numbers  *numbers    // received by the listener

	sent   atomic.Int64 // messages
	bytes  atomic.Int64
	cancel context.CancelFunc
	done   chan error

	oldest time.Duration // the longest PongAge
}

// connect starts the broker and connects. The link is not narrow yet.
func (u uplink) connect(t *testing.T) *upload {
	t.Helper()
	up := &upload{uplink: u, done: make(chan error, 1), cancel: func() {}}
	name, cfg := u.broker, publisher.Config{Confirmed: u.confirmed, KeepTrying: true, OnEvent: up.events.Add}
	if u.broker == secureBroker {
		ca := pki.New(t)
		cert, key := ca.Write(ca.Issue(secureName))
		name = strings.Join([]string{secureBroker, cert, key}, "\n")
		up.trust = &tls.Config{RootCAs: ca.Pool(), ServerName: secureName}
		cfg.TLS = up.trust
	}
	up.host = newHostWith(t, fault.PacketsDropped, name, countEnv+"=yes", feedEnv+"=numbers")
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var err error
	up.Publisher, err = publisher.Connect(ctx, up.host.url(), cfg)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = up.Close() }) // unconfirmed messages are not an error here
	testenv.Eventually(t, "the subscription for the count is in effect", func() bool {
		_, err := up.Request(ctx, countSubject, nil)
		return err == nil
	})
	if u.receiving {
		up.listener = listen(t, up.host, subscriber.Config{TLS: up.trust})
		up.numbers = up.listener.collect(t, "numbers", "")
		up.numbers.await(t, 0)
	}
	return up
}

// narrow limits the rate of the link to the broker. 0 means no limit.
func (u *upload) narrow(t *testing.T, rate int64) {
	t.Helper()
	host, err := u.host.site.Host()
	testenv.Must(t, err)
	testenv.Must(t, host.Impair(fault.ToHost, fault.Impairment{Rate: rate}))
}

// start connects and publishes until stop or the end of the test.
func (u uplink) start(t *testing.T) *upload {
	t.Helper()
	up := u.connect(t)
	up.narrow(t, u.rate)
	ctx, cancel := context.WithCancel(context.Background())
	up.cancel = cancel
	// Owned by the upload; ends with cancel; stop or the cleanup waits for it.
	go func() { up.done <- up.run(ctx) }()
	t.Cleanup(func() { up.stop() })
	return up
}

// run publishes large, medium and many small messages in turn.
func (u *upload) run(ctx context.Context) error {
	padding := bytes.Repeat([]byte("x"), 900_000)
	for n := 0; ; n++ {
		size := 100
		switch k := n % 2000; {
		case k == 0:
			size = len(padding)
		case k%100 == 0:
			size = 10_000
		}
		data := fmt.Appendf(nil, "%d ", n)
		data = append(data, padding[:size-len(data)]...)
		if err := u.Publish(ctx, uploadSubject, data); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("message %d: %w", n, err)
		}
		u.sent.Add(1)
		u.bytes.Add(int64(size))
	}
}

// stop stops publishing, and returns the error of Publish, if any. The connection stays open.
func (u *upload) stop() error {
	u.cancel()
	err := <-u.done
	u.done <- err // for the next call
	return err
}

// On a slow link, PINGs wait behind the client's own messages. The client must not report a dead broker for that, and
// all messages arrive once and in order.
func TestUploadOverNarrowLink(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	needPackets(t)
	length := testenv.Pick(0, 8*time.Second, 5*time.Minute)
	for k, u := range uplinks() {
		u.confirmed, u.receiving = k%2 == 0, k/2%2 == 0
		both := []uplink{u, {u.broker, u.rate, !u.confirmed, !u.receiving}}
		for _, u := range both[:testenv.Pick(0, 1, 2)] {
			t.Run(u.String(), func(t *testing.T) {
				t.Parallel()
				up := u.start(t)
				look := time.NewTicker(100 * time.Millisecond)
				defer look.Stop()
				for began := time.Now(); time.Since(began) < length; <-look.C {
					up.oldest = max(up.oldest, up.Status().PongAge)
				}
				up.check(t)
			})
		}
	}
}

// check stops the upload and checks that no message was lost.
func (u *upload) check(t *testing.T) {
	t.Helper()
	u.narrow(t, 0) // the queued messages may now arrive fast
	if err := u.stop(); err != nil {
		t.Fatalf("%v\n%s", err, &u.events)
	}
	u.checkArrived(t, uploadCount{Messages: int(u.sent.Load()), Bytes: int(u.bytes.Load())})
	u.checkKept(t)
	received := 0
	if u.listener != nil {
		checkOrder(t, "subscriber", u.numbers)
		received = len(u.numbers.list(t))
		if lost := len(u.listener.events.All(subscriber.EventLost)); lost > 0 {
			t.Errorf("the subscriber on the same link lost %d connections:\n%s", lost, &u.listener.events)
		}
	}
	t.Logf("%s: %d messages with %.1f MB arrived, and %d at the subscriber; PONGs were awaited for up to %v, %d times suspect",
		u, u.sent.Load(), float64(u.bytes.Load())/1e6, received, u.oldest.Round(time.Millisecond), len(u.events.All(publisher.EventSuspect)))
}

// checkArrived checks that all published messages have arrived.
func (u *upload) checkArrived(t *testing.T, want uploadCount) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	answer, err := u.Request(ctx, countSubject, nil)
	testenv.Must(t, err)
	var got uploadCount
	testenv.Must(t, json.Unmarshal(answer.Data, &got))
	if got != want {
		t.Errorf("%+v arrived, want %+v", got, want)
	}
}

// checkKept checks that no connection was lost.
func (u *upload) checkKept(t *testing.T) {
	t.Helper()
	for _, lost := range u.events.All(publisher.EventLost) {
		t.Errorf("lost a connection: %+v\n%s", lost.Loss.TCP, &u.events)
	}
}

// A broker vanishes or freezes while a client publishes. The client detects it, however much data is queued, and
// although the broker's kernel may still accept some.
func TestBrokerVanishesDuringUpload(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	needPackets(t)
	faults := []struct {
		name   string
		begin  func(*testing.T, *upload)
		causes []subscriber.Cause
	}{
		{"vanished", func(t *testing.T, u *upload) { u.host.vanish(t) }, []subscriber.Cause{subscriber.CauseHostGone}},
		{"frozen", func(t *testing.T, u *upload) { freeze(t, u.host) }, []subscriber.Cause{subscriber.CauseFrozen, subscriber.CauseNotReading}},
	}
	for k, u := range uplinks() {
		for n, fault := range faults {
			if !testenv.Long() && (k+n)%2 != 0 { // each rate and each broker still has both faults
				continue
			}
			t.Run(fault.name+"/"+u.String(), func(t *testing.T) {
				t.Parallel()
				up := u.start(t)
				testenv.Eventually(t, "the link is full for two seconds", func() bool { return up.Status().TCP.Acked > u.rate/8*2 })
				up.checkKept(t)
				place := up.events.len()
				fault.begin(t, up)
				began := time.Now()
				lost := up.events.await(t, place, publisher.EventLost)
				took := lost.ReceivedAt.Sub(began)
				checkCause(t, "publisher", lost, fault.causes...)
				t.Logf("%s, %s: detected after %v: %v", fault.name, u, took.Round(time.Millisecond), lost.Loss)
			})
		}
	}
}

// A message arrives although it takes longer than the heartbeat's bound.
func TestLargeMessageOverNarrowLink(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	needPackets(t)
	for _, broker := range append(lab.Brokers(), secureBroker) {
		for _, confirmed := range []bool{false, true} {
			u := uplink{broker: broker, rate: 2e6, confirmed: confirmed}
			t.Run(u.String(), func(t *testing.T) {
				t.Parallel()
				up := u.connect(t)
				up.narrow(t, u.rate)
				ctx, cancel := context.WithTimeout(t.Context(), patience)
				defer cancel()
				began, data := time.Now(), append([]byte("0 "), make([]byte, 1_000_000)...)
				testenv.Must(t, up.PublishSync(ctx, uploadSubject, data))
				took := time.Since(began)
				up.checkArrived(t, uploadCount{Messages: 1, Bytes: len(data)})
				up.checkKept(t)
				t.Logf("%s: confirmed after %v", u, took.Round(time.Millisecond))
			})
		}
	}
}

// Sending the SUBs of many subscriptions takes longer than the heartbeat's bound. After a loss, all of them are
// restored at the first attempt.
func TestManySubscriptionsComeBackOverNarrowLink(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	needPackets(t)
	const count = 30_000
	brokers := []string{lab.Vigil, secureBroker}
	if testenv.Long() {
		brokers = append(brokers, lab.NATSServer)
	}
	for _, broker := range brokers {
		u := uplink{broker: broker, rate: 4e6}
		t.Run(u.String(), func(t *testing.T) {
			t.Parallel()
			up := u.connect(t)
			l := listen(t, up.host, subscriber.Config{TLS: up.trust})
			got := &numbers{times: make(map[int]int)}
			subject := func(k int) string { return fmt.Sprintf("orders.europe.customer.%d.updated", k) }
			for k := range count {
				_, err := l.SubscribeFunc(subject(k), func(m *subscriber.Msg) { got.add(m.Data) })
				testenv.Must(t, err)
			}
			testenv.Must(t, l.Flush(t.Context()))
			up.narrow(t, u.rate)
			host, err := up.host.site.Host()
			testenv.Must(t, err)
			place, began := l.events.len(), time.Now()
			_, err = host.Reset(func(_, remote netip.AddrPort) bool { return remote.Addr() != host.Addr() }) // the client that counts stays connected
			testenv.Must(t, err)
			resumed := l.events.await(t, place, subscriber.EventResumed)
			up.narrow(t, 0)
			if lost := l.events.All(subscriber.EventLost); len(lost) != 1 {
				t.Errorf("%d connections lost, want the one:\n%s", len(lost), &l.events)
			}
			for k := range count {
				testenv.Must(t, up.Publish(t.Context(), subject(k), fmt.Append(nil, k)))
			}
			if !got.reached(t, func() bool { return len(got.times) == count }) {
				t.Errorf("%d of %d subscriptions are restored", len(got.times), count)
			}
			t.Logf("%s: %d subscriptions are restored after %v", u, count, resumed.ReceivedAt.Sub(began).Round(time.Millisecond))
		})
	}
}
