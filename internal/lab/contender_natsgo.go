package lab

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/heartbeat"
)

// natsEvery returns the options for a PING every interval. The connection is stale when outstanding PINGs are unanswered
// and the next one is due.
func natsEvery(interval time.Duration, outstanding int) []nats.Option {
	return []nats.Option{nats.PingInterval(interval), nats.MaxPingsOutstanding(outstanding)}
}

// natsContender returns nats.go with these options. All other options have their defaults.
func natsContender(name, about string, maxDetection time.Duration, maxDetectionText string, options ...nats.Option) Contender {
	join := func(_ context.Context, p JoinConfig) (Client, error) {
		onReconnect := nats.ReconnectHandler(func(nc *nats.Conn) { p.Report(Event{Kind: EventConnected, Server: nc.ConnectedAddr()}) })
		return joinNATS(name, p, append([]nats.Option{reportDisconnects(p.Report), onReconnect}, options...)...)
	}
	return Contender{Name: name, About: about, MaxDetection: maxDetection, MaxDetectionText: maxDetectionText, Blocks: true, Join: join}
}

// reportDisconnects returns an option that reports each connection that nats.go has lost.
func reportDisconnects(report func(Event)) nats.Option {
	return nats.DisconnectErrHandler(func(_ *nats.Conn, err error) {
		if err != nil { // after our own Close, err is nil
			report(Event{Kind: EventLost, Cause: errorText(err), SelfDetected: errors.Is(err, nats.ErrStaleConnection)})
		}
	})
}

// guardedContender returns nats.go with Vigil's guard around its connection.
func guardedContender() Contender {
	const name = "nats.go-guarded"
	maxDetection := heartbeat.Default().Bound()
	join := func(_ context.Context, p JoinConfig) (Client, error) {
		return joinNATS(name, p, nats.MaxReconnects(-1),
			guard.Option(guard.Config{OnEvent: func(e connection.Event) { p.reportLoss(e); p.reportDeaf(e) }}))
	}
	return Contender{Name: name, About: "nats.go with its defaults and Vigil's guard", MaxDetection: maxDetection, MaxDetectionText: fmt.Sprintf("%g s", maxDetection.Seconds()), Join: join}
}

// GuardedRedundantName is the name of nats.go with guard.Subscribe.
const GuardedRedundantName = "nats.go-redundant"

// guardedRedundant returns nats.go with the guard, subscribed at two servers. Without a cluster, it would be the same as
// guardedContender.
func guardedRedundant() Contender {
	c := guardedContender()
	c.Name, c.About = GuardedRedundantName, "nats.go with guard.Subscribe: subscribed at two servers of a cluster"
	c.Redundant, c.Only = true, NATSCluster
	c.Join = func(_ context.Context, p JoinConfig) (Client, error) {
		subscribe := func(nc *nats.Conn, handler nats.MsgHandler) error {
			_, err := guard.Subscribe(nc, Subject, handler)
			return err
		}
		// The guard's deaf window is for ordinary subscriptions. Without it, the lab accepts no missed message.
		return joinNATSWith(subscribe, c.Name, p, nats.MaxReconnects(-1),
			guard.Option(guard.Config{OnEvent: func(e connection.Event) { p.reportLoss(e); p.reportProtection(e) }}))
	}
	return c
}

// connectNATS is nats.Connect, but tries again for StartTimeout.
func connectNATS(url string, options ...nats.Option) (*nats.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), StartTimeout)
	defer cancel()
	return retryTimeouts(ctx, func() (*nats.Conn, error) { return nats.Connect(url, options...) })
}

// joinNATS connects with nats.go and subscribes.
func joinNATS(name string, p JoinConfig, options ...nats.Option) (Client, error) {
	subscribe := func(nc *nats.Conn, handler nats.MsgHandler) error {
		_, err := nc.Subscribe(Subject, handler)
		return err
	}
	return joinNATSWith(subscribe, name, p, options...)
}

// joinNATSWith is joinNATS with another function that subscribes.
func joinNATSWith(subscribe func(*nats.Conn, nats.MsgHandler) error, name string, p JoinConfig, options ...nats.Option) (Client, error) {
	secure, err := p.Security.NATSOptions()
	if err != nil {
		return nil, err
	}
	options = append(options, secure...)
	// All clients connect to the first server, which is the one that fails.
	nc, err := connectNATS(p.Security.URL(p.Addr), append([]nats.Option{nats.Name(name), nats.DontRandomize()}, options...)...)
	if err != nil {
		return nil, fmt.Errorf("lab: %s: connect: %w", name, err)
	}
	err = subscribe(nc, func(m *nats.Msg) { p.received(m.Data) })
	if err == nil {
		err = nc.FlushTimeout(StartTimeout)
	}
	if err != nil {
		nc.Close()
		return nil, fmt.Errorf("lab: %s: subscribe: %w", name, err)
	}
	return natsClient{nc}, nil
}

// natsClient is a connection of nats.go as a [Client].
type natsClient struct{ nc *nats.Conn }

// Publish ignores ctx, because nc.Publish has no such argument. It may block for long.
func (c natsClient) Publish(_ context.Context, subject string, data []byte) error {
	return c.nc.Publish(subject, data)
}

func (c natsClient) Close() { c.nc.Close() }
