//go:build slow

package twoservers_test

import (
	"context"
	"flag"
	"fmt"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/auth"
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
	"vigil/subscriber"
)

var (
	herdSize = flag.Int("herd.clients", 4000, "subscribers at the server that TestHerd pauses")
	// At 5 a second or less, most clients send their PING so late that a pause of 1 s causes no doubt.
	herdRate = flag.Int("herd.rate", 6, "messages a second for each subscriber of TestHerd")
)

const (
	bystandersPerServer = 150
	herdPause           = time.Second
	// herdSubjects is the number of subjects over which the clients are spread, so that their messages come at
	// different times.
	herdSubjects = 25
)

func herdSubject(i int) string { return "tick." + strconv.Itoa(i%herdSubjects) }

// When a server with thousands of clients pauses, they may all log in at the other servers. That must not disturb the
// bystanders, which are those servers' own clients.
func TestHerd(t *testing.T) {
	testenv.NeedLong(t)
	t.Run("default", func(t *testing.T) { checkHerd(t, false) })
	t.Run("NoSecondLine", func(t *testing.T) { checkHerd(t, true) })
}

func checkHerd(t *testing.T, noSecondLine bool) {
	ca := pki.New(t)
	certFile, keyFile := ca.Write(ca.Issue("127.0.0.1"))
	caFile := ca.WriteCA()
	// These timeouts are nats-server's defaults. Other tests have longer ones.
	servers := startServerProcesses(t, fmt.Sprintf(`
		tls { cert_file: %q, key_file: %q, timeout: 2 }
		authorization { timeout: 3 }`, certFile, keyFile))
	bystanders := startProcess[int, crowdStats](t, "crowd", crowdConfig{
		URLs: []string{servers[1].URL(), servers[2].URL()}, Clients: 2 * bystandersPerServer, CAFile: caFile, NoSecondLine: noSecondLine,
	})
	herd := startProcess[int, crowdStats](t, "crowd", crowdConfig{
		URLs: []string{servers[0].URL()}, Clients: *herdSize, CAFile: caFile, NoSecondLine: noSecondLine,
	})
	nc, err := nats.Connect(servers[2].URL(), nats.Secure(ca.Client()), nats.Timeout(testenv.Patience), nats.NoReconnect())
	testenv.Must(t, err)
	defer nc.Close()

	// play publishes for a time, and returns the statistics since the previous call, once all messages have arrived.
	sent := 0
	play := func(d time.Duration) (ofHerd, ofBystanders crowdStats) {
		began, steps := time.Now(), int(d.Seconds())**herdRate*herdSubjects
		for i := range steps {
			time.Sleep(time.Until(began.Add(d * time.Duration(i) / time.Duration(steps)))) // paces the load
			testenv.Must(t, nc.Publish(herdSubject(sent), payload(sent/herdSubjects, 128)))
			sent++
		}
		last := sent/herdSubjects - 1
		ofBystanders, ofHerd = bystanders.call(last), herd.call(last)
		// If this is much longer than d, the machine cannot carry the rate.
		t.Logf("the messages of %v have arrived after %v", d, time.Since(began).Round(time.Millisecond))
		return ofHerd, ofBystanders
	}
	logins := func() uint64 { return servers[1].State().Logins + servers[2].State().Logins }

	play(3 * time.Second) // the clients learn the usual gap between messages
	ofHerd, ofBystanders := play(3 * time.Second)
	t.Logf("without a fault: herd: %v", ofHerd)
	t.Logf("without a fault: bystanders: %v", ofBystanders)

	loginsBefore := logins()
	var pause sync.WaitGroup
	defer pause.Wait()
	pause.Go(func() {
		time.Sleep(2 * time.Second) // the length of the load before the pause
		if err := servers[0].Process.Pause(herdPause); err != nil {
			t.Error(err)
		}
	})
	ofHerd, ofBystanders = play(12 * time.Second)
	t.Logf("with the pause: herd: %v", ofHerd)
	t.Logf("with the pause: bystanders: %v", ofBystanders)
	t.Logf("with the pause: %d logins were begun at the other servers", logins()-loginsBefore)

	if ofBystanders.Losses > 0 {
		t.Errorf("the bystanders lost %d connections", ofBystanders.Losses)
	}
	for name, s := range map[string]crowdStats{"herd": ofHerd, "bystanders": ofBystanders} {
		if s.Missed > 0 || s.Repeated > 0 {
			t.Errorf("the %s missed %d messages, and got %d twice or out of order", name, s.Missed, s.Repeated)
		}
	}
}

type crowdConfig struct {
	URLs         []string // the clients are spread over these servers, and discover the others
	Clients      int
	CAFile       string
	NoSecondLine bool
}

// crowdStats sums up all clients of a process.
type crowdStats struct {
	SecondLines, Losses, Missed, Repeated int64
	LongestGap                            time.Duration // between two messages of one client
}

func (s crowdStats) String() string {
	return fmt.Sprintf("%d second lines, %d losses, %d missed, %d repeated, longest gap %v",
		s.SecondLines, s.Losses, s.Missed, s.Repeated, s.LongestGap.Round(time.Millisecond))
}

// member is one client of a crowd.
type member struct {
	*subscriber.Subscriber
	arrived  chan struct{}              // has a token after a new message
	reported subscriber.ConnectionStats // at the last call of addTo

	mu         sync.Mutex
	next       int // the number of the expected message
	receivedAt time.Time
	stats      crowdStats // since the last call of addTo
}

func (m *member) handle(msg *subscriber.Msg) {
	n, now := numberOf(msg.Data), time.Now()
	m.mu.Lock()
	defer m.mu.Unlock()
	if n < m.next {
		m.stats.Repeated++
		return
	}
	m.stats.Missed += int64(n - m.next)
	if !m.receivedAt.IsZero() {
		m.stats.LongestGap = max(m.stats.LongestGap, now.Sub(m.receivedAt))
	}
	m.next, m.receivedAt = n+1, now
	select {
	case m.arrived <- struct{}{}:
	default:
	}
}

// await waits for message n or a later one, or until ctx ends.
func (m *member) await(ctx context.Context, n int) {
	for !m.has(n) {
		select {
		case <-m.arrived:
		case <-ctx.Done():
			return
		}
	}
}

func (m *member) has(n int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.next > n
}

// addTo adds the statistics since the last call to sum. Messages up to last that have not arrived count as missed.
func (m *member) addTo(sum *crowdStats, last int) {
	now := m.Stats().Connection
	sum.SecondLines += now.SecondLines - m.reported.SecondLines
	sum.Losses += now.Losses - m.reported.Losses
	m.reported = now
	m.mu.Lock()
	defer m.mu.Unlock()
	sum.Missed += m.stats.Missed + int64(last+1-m.next)
	sum.Repeated += m.stats.Repeated
	sum.LongestGap = max(sum.LongestGap, m.stats.LongestGap)
	m.next, m.receivedAt, m.stats = last+1, time.Time{}, crowdStats{}
}

// beCrowd runs many subscribers. A request is the number of the last message that each must get.
func beCrowd(cfg crowdConfig) (func(last int) (crowdStats, error), error) {
	secure, err := auth.TLS(auth.TLSFiles{CAs: []string{cfg.CAFile}})
	if err != nil {
		return nil, err
	}
	members := make([]member, cfg.Clients)
	for i := range members {
		err := members[i].connect(cfg.URLs[i%len(cfg.URLs)], herdSubject(i), subscriber.Config{TLS: secure, NoSecondLine: cfg.NoSecondLine})
		if err != nil {
			return nil, err
		}
	}
	return func(last int) (sum crowdStats, _ error) {
		ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
		defer cancel()
		for i := range members {
			members[i].await(ctx, last)
			members[i].addTo(&sum, last)
		}
		return sum, nil
	}, nil
}

func (m *member) connect(url, subject string, cfg subscriber.Config) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	defer cancel()
	m.arrived = make(chan struct{}, 1)
	cfg.KeepTrying = true
	if m.Subscriber, err = subscriber.Connect(ctx, url, cfg); err != nil {
		return err
	}
	if _, err = m.SubscribeFunc(subject, m.handle); err != nil {
		return err
	}
	return m.Flush(ctx)
}
