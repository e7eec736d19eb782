package bench

import (
	"bytes"
	"context"
	"fmt"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/cmd/vigil-lab/internal/bench/worker"
)

const (
	// subscribingClients is the number of clients that share the subscriptions. All subjects are different.
	subscribingClients = 10
	// probesPerClient is the number of each client's subscriptions that are tested.
	probesPerClient = 100
	// firstSID is the SID of each client's first subscription.
	firstSID = 1
)

func clientSubject(client, i int) string {
	return fmt.Sprintf("bench.client%02d.item%07d.changed", client, i)
}

// measureSubscriptions measures the memory and CPU time of a subscription. All subscriptions are made at the beginning,
// and some are tested at the end.
func measureSubscriptions(ctx context.Context, t *target, timing timing) (sample, error) {
	s := noSample()
	perClient := max(timing.subscriptions/subscribingClients, 1)
	var conns []*load.Conn
	defer func() {
		for _, c := range conns {
			_ = c.Close()
		}
	}()
	for range subscribingClients + 1 {
		c, err := load.Dial(ctx, t.dialect, t.addr, true)
		if err != nil {
			return s, err
		}
		context.AfterFunc(ctx, func() { _ = c.Close() })
		conns = append(conns, c)
	}
	clients, publisher := conns[:subscribingClients], conns[subscribingClients]
	before, err := t.meter.settled(ctx)
	if err != nil {
		return s, err
	}
	var done int64
	watch := startWatch(t.meter, func() int64 { return done })
	for k, c := range clients {
		var b []byte
		for i := range perClient {
			b = t.dialect.AppendSubscribe(b, clientSubject(k, i), "", firstSID+i)
		}
		if err := c.Subscribe(t.dialect, b); err != nil {
			return s, err
		}
		done += int64(perClient)
	}
	watch.stop(&s)
	after, err := t.meter.settled(ctx)
	if err != nil {
		return s, err
	}
	s.size = float64(done)             // the number of subscriptions
	s.each = (after - before) / s.size // the memory for one of them
	s.peak = t.meter.peak()
	return s, probe(t, publisher, clients, perClient)
}

// probe tests probesPerClient of each client's subscriptions: it publishes to them, and checks that the client receives
// exactly these messages. Every client has perClient subscriptions.
func probe(t *target, publisher *load.Conn, clients []*load.Conn, perClient int) error {
	for k, c := range clients {
		var published, expected []byte
		for i := 0; i < perClient; i += max(perClient/probesPerClient, 1) {
			m := load.Message{Subject: clientSubject(k, i), SID: firstSID + i, Payload: worker.Payload(16)}
			published = t.dialect.AppendPublish(published, m)
			expected = t.dialect.AppendDelivery(expected, m)
		}
		if _, err := publisher.Write(published); err != nil {
			return err
		}
		if err := c.SetDeadline(time.Now().Add(load.SetupTimeout)); err != nil {
			return err
		}
		if err := expectLines(t, c, expected); err != nil {
			return fmt.Errorf("subscriptions of client %d: %w", k, err)
		}
	}
	return nil
}

// expectLines reads the expected deliveries line by line, and handles other operations between them.
func expectLines(t *target, c *load.Conn, expected []byte) error {
	for len(expected) > 0 {
		line, err := c.Lines.ReadBytes('\n')
		if err != nil {
			return load.NoEOF(err)
		}
		if bytes.HasPrefix(expected, line) {
			expected = expected[len(line):]
			continue
		}
		answer, err := t.dialect.Control(line)
		if err != nil {
			return fmt.Errorf("want %q: %w", load.Clip(expected), err)
		}
		if err := c.WriteString(answer); err != nil {
			return err
		}
	}
	return nil
}
