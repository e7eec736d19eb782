package load

import (
	"context"
	"fmt"
)

// Frozen are the connections of subscribers that never read.
type Frozen []*Conn

// Freeze connects n more subscribers to the flow's first subject. Each one's subscription ID is higher by sidStep than the
// previous one's. With 0, all have the ID of the flow's own subscribers. The connections close when ctx ends.
func (f Flow) Freeze(ctx context.Context, d Dialect, addr string, n, sidStep int) (Frozen, error) {
	var all Frozen
	for i := 1; i <= n; i++ {
		c, err := dialSubscriber(ctx, d, addr, f.Subjects[0], f.firstSID+i*sidStep)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	return all, nil
}

// CheckConnected returns an error unless the broker still serves all subscribers. Each one publishes a message to a new
// connection, which closes when ctx ends. A PONG would arrive only after the subscriber's whole backlog.
func (f Frozen) CheckConnected(ctx context.Context, d Dialect, addr string) error {
	marker := Message{Subject: "bench.connected", SID: 1, Payload: []byte("yes")}
	c, err := dialSubscriber(ctx, d, addr, marker.Subject, marker.SID)
	if err != nil {
		return err
	}
	expected, err := NewDeliveryChecker(d.AppendDelivery(nil, marker))
	if err != nil {
		return err
	}
	receiver, err := NewReceiver(c, d, expected)
	if err != nil {
		return err
	}
	for _, subscriber := range f {
		if _, err := subscriber.Write(d.AppendPublish(nil, marker)); err != nil {
			return fmt.Errorf("a frozen subscriber is no longer connected: %w", err)
		}
	}
	return c.WithDeadline(SetupTimeout, func() error {
		for connected := 0; connected < len(f); {
			n, err := receiver.Read()
			if err != nil {
				return fmt.Errorf("only %d of %d frozen subscribers are still connected: %w", connected, len(f), err)
			}
			connected += int(n)
		}
		return nil
	})
}

// dialSubscriber returns a connection with one subscription. It closes when ctx ends.
func dialSubscriber(ctx context.Context, d Dialect, addr, subject string, sid int) (*Conn, error) {
	c, err := Dial(ctx, d, addr, true)
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = c.Close() })
	return c, c.Subscribe(d, d.AppendSubscribe(nil, subject, "", sid), 1)
}
