package proxy

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
)

const (
	subscribeToInbox = "SUB _INBOX.a 1\r\n"
	// reportTime is long enough for a report about a pull request without heartbeats.
	reportTime = 70 * time.Second
)

// pullRequest asks the consumer c of the stream S for messages and heartbeats.
func pullRequest(batch int) string {
	body := fmt.Sprintf(`{"batch":%d,"expires":30000000000,"idle_heartbeat":15000000000}`, batch)
	return fmt.Sprintf("PUB $JS.API.CONSUMER.MSG.NEXT.S.c _INBOX.a %d\r\n%s\r\n", len(body), body)
}

func pullStatus(status string) string {
	header := "NATS/1.0 " + status + "\r\n\r\n"
	return fmt.Sprintf("HMSG _INBOX.a 1 %d %[1]d\r\n%s\r\n", len(header), header)
}

func delivery(size int) string {
	return fmt.Sprintf("MSG orders 1 $JS.ACK.S.c.1.1.1.1.0 %d\r\n%s\r\n", size, strings.Repeat("x", size))
}

// keepAlive is answerPings without a timeout.
func keepAlive(conns ...*rawconn.Conn) {
	for _, c := range conns {
		_ = c.SetReadDeadline(time.Time{}) // fails only after a close, which the read also finds
		inBackground(func() {
			defer c.Close()
			for line, err := c.In.ReadString('\n'); err == nil; line, err = c.In.ReadString('\n') {
				if line == "PING\r\n" {
					_ = c.Send("PONG\r\n") // the same holds here
				}
			}
		})
	}
}

// sendAndWait returns when the proxy has handled the operations.
func sendAndWait(t *testing.T, c *rawconn.Conn, operations string) {
	t.Helper()
	testenv.Must(t, c.Send(operations))
	synctest.Wait()
}

// startPull returns both ends of a session whose client waits for a batch.
func startPull(t *testing.T, s *fakeServer, p *running, batch int) (client, server *rawconn.Conn) {
	t.Helper()
	client, server = s.loginWith(t, p, subscribeToInbox)
	keepAlive(client, server)
	sendAndWait(t, client, pullRequest(batch))
	return client, server
}

// wantReports checks the number of reports so far, and the present metric.
func (p *running) wantReports(t *testing.T, want int, wantMetric float64) {
	t.Helper()
	synctest.Wait()
	got, metric := len(p.events.All(connection.EventStalled)), p.metric(t, "replay_failed", "")
	if got != want || metric != wantMetric {
		t.Errorf("%d reports, and replay_failed is %v; want %d and %v", got, metric, want, wantMetric)
	}
}

func TestDeafReaderIsReportedUntilItWorks(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *fakeServer, p *running) {
		client, server := startPull(t, s, p, 100)
		for range 30 {
			sendAndWait(t, server, pullStatus("503"))
			time.Sleep(time.Second)
			sendAndWait(t, client, pullRequest(100))
		}
		p.wantReports(t, 1, 1)
		p.awaitLog(t, "raw: stalled")
		p.awaitReady(t, http.StatusOK, "raw: stream S: consumer c has no responders")

		sendAndWait(t, server, delivery(1))
		time.Sleep(3 * time.Second)
		p.wantReports(t, 1, 0)
	})
}

func TestHeartbeatsPreventAReport(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *fakeServer, p *running) {
		_, server := startPull(t, s, p, 100)
		for range 8 {
			time.Sleep(15 * time.Second)
			sendAndWait(t, server, pullStatus("100 Idle Heartbeat"))
		}
		p.wantReports(t, 0, 0)
		time.Sleep(reportTime)
		p.wantReports(t, 1, 1)
	})
}

// After a complete batch, the server owes no heartbeat, and the program may take its time.
func TestDeliveriesCountAgainstTheBatch(t *testing.T) {
	for name, c := range map[string]struct {
		deliveries string
		reports    int
	}{
		"complete":                      {delivery(1) + delivery(1), 0},
		"incomplete":                    {delivery(1), 1},
		"completed in pieces":           {delivery(1) + delivery(2*maxBatch), 0},
		"pieces count as one message":   {delivery(2 * maxBatch), 1},
		"message to other subscription": {delivery(1) + strings.Replace(delivery(1), "orders 1", "orders 2", 1), 1},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, s *fakeServer, p *running) {
				_, server := startPull(t, s, p, 2)
				sendAndWait(t, server, c.deliveries)
				time.Sleep(reportTime)
				p.wantReports(t, c.reports, float64(c.reports))
			})
		})
	}
}

// After a reconnect, nats.js subscribes to its inbox again, but sends no pull request if its consumer is gone.
func TestReaderOutlastsAReconnect(t *testing.T) {
	for name, c := range map[string]struct {
		login   string
		reports int
	}{
		"same inbox":      {hello + subscribeToInbox, 1},
		"another inbox":   {hello + "SUB _INBOX.b 1\r\n", 0},
		"another program": {strings.Replace(hello, "raw", "other", 1) + subscribeToInbox, 0},
	} {
		t.Run(name, func(t *testing.T) {
			inVirtualTime(t, func(t *testing.T, s *fakeServer, p *running) {
				_, server := startPull(t, s, p, 100)
				server.Close()
				p.awaitClients(t, 0)
				keepAlive(s.loginAs(t, p, c.login))
				time.Sleep(reportTime)
				p.wantReports(t, c.reports, float64(c.reports))

				orphans := &p.status.orphans
				orphans.mu.Lock()
				defer orphans.mu.Unlock()
				if len(orphans.byInbox) > 0 {
					t.Error("the proxy still keeps the reader of the old connection")
				}
			})
		})
	}
}

// The hang has its own report, and heartbeats may wait unread in the server's socket.
func TestReaderOfAHangingClientIsNotReported(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *fakeServer, p *running) {
		_, server := s.loginWith(t, p, subscribeToInbox+pullRequest(100))
		keepAlive(server)
		time.Sleep(2 * reportTime)
		p.awaitLog(t, "does not answer PINGs")
		p.wantReports(t, 0, 0)
	})
}
