//go:build slow

package nofalsealarm_test

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
	"vigil/publisher"
	"vigil/subscriber"
)

// uplink is a narrow link to a broker, with the settings of its clients.
type uplink struct {
	broker    string // SecureBroker for one with TLS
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
		for _, broker := range append(lab.Brokers(), rig.SecureBroker) {
			all = append(all, uplink{broker: broker, rate: rate})
		}
	}
	return all
}

// upload publishes messages of all sizes as fast as its link allows.
type upload struct {
	uplink
	*publisher.Publisher
	events   rig.EventLog
	host     *rig.Host
	trust    *tls.Config   // nil for plain text
	listener *rig.Listener // nil if there is no subscriber
	numbers  *rig.Numbers  // received by the listener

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
	if u.broker == rig.SecureBroker {
		ca := pki.New(t)
		cert, key := ca.Write(ca.Issue(rig.SecureName))
		name = strings.Join([]string{rig.SecureBroker, cert, key}, "\n")
		up.trust = &tls.Config{RootCAs: ca.Pool(), ServerName: rig.SecureName}
		cfg.TLS = up.trust
	}
	up.host = rig.NewHostWith(t, fault.PacketsDropped, name, rig.CountEnv+"=yes", rig.FeedEnv+"=numbers")
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	var err error
	up.Publisher, err = publisher.Connect(ctx, up.host.URL(), cfg)
	testenv.Must(t, err)
	t.Cleanup(func() { _ = up.Close() }) // unconfirmed messages are not an error here
	testenv.Eventually(t, "the subscription for the count is in effect", func() bool {
		_, err := up.Request(ctx, rig.CountSubject, nil)
		return err == nil
	})
	if u.receiving {
		up.listener = rig.Listen(t, up.host, subscriber.Config{TLS: up.trust})
		up.numbers = up.listener.Collect(t, "numbers", "")
		up.numbers.Await(t, 0)
	}
	return up
}

// narrow limits the rate of the link to the broker. 0 means no limit.
func (u *upload) narrow(t *testing.T, rate int64) {
	t.Helper()
	host, err := u.host.Site.Host()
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
		if err := u.Publish(ctx, rig.UploadSubject, data); err != nil {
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
	t.Parallel()
	rig.NeedPackets(t)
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
	u.checkArrived(t, rig.UploadCount{Messages: int(u.sent.Load()), Bytes: int(u.bytes.Load())})
	u.checkKept(t)
	received := 0
	if u.listener != nil {
		rig.CheckOrder(t, "subscriber", u.numbers)
		received = len(u.numbers.List(t))
		if lost := len(u.listener.Events.All(subscriber.EventLost)); lost > 0 {
			t.Errorf("the subscriber on the same link lost %d connections:\n%s", lost, &u.listener.Events)
		}
	}
	t.Logf("%s: %d messages with %.1f MB arrived, and %d at the subscriber; PONGs were awaited for up to %v, %d times suspect",
		u, u.sent.Load(), float64(u.bytes.Load())/1e6, received, u.oldest.Round(time.Millisecond), len(u.events.All(publisher.EventSuspect)))
}

// checkArrived checks that all published messages have arrived.
func (u *upload) checkArrived(t *testing.T, want rig.UploadCount) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	answer, err := u.Request(ctx, rig.CountSubject, nil)
	testenv.Must(t, err)
	var got rig.UploadCount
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
	t.Parallel()
	rig.NeedPackets(t)
	faults := []struct {
		name   string
		begin  func(*testing.T, *upload)
		causes []subscriber.Cause
	}{
		{"vanished", func(t *testing.T, u *upload) { u.host.Vanish(t) }, []subscriber.Cause{subscriber.CauseHostGone}},
		{"frozen", func(t *testing.T, u *upload) { rig.Freeze(t, u.host) }, []subscriber.Cause{subscriber.CauseFrozen, subscriber.CauseNotReading}},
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
				place := up.events.Len()
				fault.begin(t, up)
				began := time.Now()
				lost := up.events.Await(t, place, publisher.EventLost)
				took := lost.ReceivedAt.Sub(began)
				rig.CheckCause(t, "publisher", lost, fault.causes...)
				t.Logf("%s, %s: detected after %v: %v", fault.name, u, took.Round(time.Millisecond), lost.Loss)
			})
		}
	}
}

// A message arrives although it takes longer than the heartbeat's bound.
func TestLargeMessageOverNarrowLink(t *testing.T) {
	t.Parallel()
	rig.NeedPackets(t)
	for _, broker := range append(lab.Brokers(), rig.SecureBroker) {
		for _, confirmed := range []bool{false, true} {
			u := uplink{broker: broker, rate: 2e6, confirmed: confirmed}
			t.Run(u.String(), func(t *testing.T) {
				t.Parallel()
				up := u.connect(t)
				up.narrow(t, u.rate)
				ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
				defer cancel()
				began, data := time.Now(), append([]byte("0 "), make([]byte, 1_000_000)...)
				testenv.Must(t, up.PublishSync(ctx, rig.UploadSubject, data))
				took := time.Since(began)
				up.checkArrived(t, rig.UploadCount{Messages: 1, Bytes: len(data)})
				up.checkKept(t)
				t.Logf("%s: confirmed after %v", u, took.Round(time.Millisecond))
			})
		}
	}
}

// Sending the SUBs of many subscriptions takes longer than the heartbeat's bound. After a loss, all of them are
// restored at the first attempt.
func TestManySubscriptionsComeBackOverNarrowLink(t *testing.T) {
	t.Parallel()
	rig.NeedPackets(t)
	const count = 30_000
	brokers := []string{lab.Vigil, rig.SecureBroker}
	if testenv.Long() {
		brokers = append(brokers, lab.NATSServer)
	}
	for _, broker := range brokers {
		u := uplink{broker: broker, rate: 4e6}
		t.Run(u.String(), func(t *testing.T) {
			t.Parallel()
			up := u.connect(t)
			l := rig.Listen(t, up.host, subscriber.Config{TLS: up.trust})
			got := new(rig.Numbers)
			subject := func(k int) string { return fmt.Sprintf("orders.europe.customer.%d.updated", k) }
			for k := range count {
				_, err := l.SubscribeFunc(subject(k), func(m *subscriber.Msg) { got.Add(m.Data) })
				testenv.Must(t, err)
			}
			testenv.Must(t, l.Flush(t.Context()))
			up.narrow(t, u.rate)
			host, err := up.host.Site.Host()
			testenv.Must(t, err)
			earlier := len(l.Events.All(subscriber.EventLost)) // on a busy machine, the server can hang during the setup
			place, began := l.Events.Len(), time.Now()
			_, err = host.Reset(func(_, remote netip.AddrPort) bool { return remote.Addr() != host.Addr() }) // the client that counts stays connected
			testenv.Must(t, err)
			resumed := l.Events.Await(t, place, subscriber.EventResumed)
			up.narrow(t, 0)
			if lost := l.Events.All(subscriber.EventLost)[earlier:]; len(lost) != 1 {
				t.Errorf("%d connections lost, want the one:\n%s", len(lost), &l.Events)
			}
			for k := range count {
				testenv.Must(t, up.Publish(t.Context(), subject(k), fmt.Append(nil, k)))
			}
			if !got.Reached(t, func() bool { return len(got.Times) == count }) {
				t.Errorf("%d of %d subscriptions are restored", len(got.Times), count)
			}
			t.Logf("%s: %d subscriptions are restored after %v", u, count, resumed.ReceivedAt.Sub(began).Round(time.Millisecond))
		})
	}
}
