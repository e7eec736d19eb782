package app

import (
	"context"
	"errors"
	"net"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/guard"
	"vigil/internal/lab"
)

// contender is one way to write the application. This file has all differences between the contenders.
type contender struct {
	name           string
	frequentPings  bool
	shortHeartbeat bool // the checklist does not advise it: it harms on slow links, and with slow handlers
	guarded        bool
	behindProxy    bool // each instance has its own "vigil proxy"
}

var contenders = []contender{
	{name: "nats.go"},
	{name: "nats.go-tuned", frequentPings: true, shortHeartbeat: true},
	{name: "nats.go-guarded", guarded: true},
	{name: lab.ProxiedNATSName, behindProxy: true},
}

const (
	repeatAfter    = 250 * time.Millisecond
	shortHeartbeat = 500 * time.Millisecond
)

func (c contender) options(ctx context.Context) []nats.Option {
	if c.guarded {
		return []nats.Option{nats.MaxReconnects(-1), guard.Option(guard.Config{})}
	}
	options := []nats.Option{nats.SetCustomDialer(closingDialer{ctx})}
	if c.behindProxy {
		options = append(options, nats.MaxReconnects(-1))
	}
	if c.frequentPings {
		options = append(options, nats.PingInterval(time.Second), nats.MaxPingsOutstanding(2))
	}
	return options
}

// closingDialer dials as nats.go does, and closes its sockets when ctx ends. Otherwise Conn.Close would wait for a minute
// if the socket to the dead server is full.
type closingDialer struct{ ctx context.Context }

func (d closingDialer) Dial(network, addr string) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: nats.DefaultTimeout}).DialContext(d.ctx, network, addr)
	if err == nil {
		context.AfterFunc(d.ctx, func() { conn.Close() })
	}
	return conn, err
}

// application is a connected contender.
type application struct {
	contender
	instances []*nats.Conn // one at each server
	nc        *nats.Conn   // the first instance, whose server fails
	js        jetstream.JetStream
	bucket    jetstream.KeyValue
}

func (c contender) connect(ctx context.Context, to *cluster) (a *application, err error) {
	a = &application{contender: c}
	connect := to.connect
	if c.behindProxy {
		connect = to.connectThroughProxy
	}
	for server := range to.servers {
		nc, err := connect(ctx, server, c.options(ctx)...)
		if err != nil {
			return nil, err
		}
		a.instances = append(a.instances, nc)
	}
	a.nc = a.instances[0]
	if a.js, err = jetstream.New(a.nc); err != nil {
		return nil, err
	}
	return a, retry(ctx, "open the bucket", func(ctx context.Context) (err error) {
		a.bucket, err = a.js.KeyValue(ctx, bucketName)
		return err
	})
}

// call makes a call that is safe to repeat.
func call[T any](ctx context.Context, a *application, f func(context.Context) (T, error)) (err error) {
	if a.guarded {
		_, err = guard.Repeat(ctx, a.nc, repeatAfter, f)
	} else {
		_, err = f(ctx)
	}
	return err
}

func (a *application) subscribe(ctx context.Context, subject string, handler nats.MsgHandler) error {
	if !a.guarded {
		_, err := a.nc.Subscribe(subject, handler)
		return err
	}
	sub, err := guard.Subscribe(a.nc, subject, handler)
	if err != nil {
		return err
	}
	return retry(ctx, "subscribe at a second server", func(context.Context) error {
		if !sub.IsProtected() {
			return errors.Join(errors.New("not protected"), guard.Status(a.nc).ProtectionErr)
		}
		return nil
	})
}

// watch calls handle with each value of these keys, until stop is called or the connection is closed.
func (a *application) watch(ctx context.Context, keys string, handle func([]byte)) (stop func() error, err error) {
	if a.shortHeartbeat { // KeyValue.Watch has no option for it
		js, err := a.nc.JetStream()
		if err != nil {
			return nil, err
		}
		sub, err := js.Subscribe(bucketPrefix+keys, func(m *nats.Msg) { handle(m.Data) }, nats.IdleHeartbeat(shortHeartbeat),
			nats.OrderedConsumer(), nats.BindStream(bucketStream), nats.DeliverLastPerSubject())
		return sub.Unsubscribe, err
	}
	watcher, err := a.bucket.Watch(ctx, keys)
	if err != nil {
		return nil, err
	}
	// The watcher owns this goroutine, and ends it by closing the channel. Nothing waits for it.
	go func() {
		for entry := range watcher.Updates() {
			if entry != nil { // nil follows the initial values
				handle(entry.Value())
			}
		}
	}()
	return watcher.Stop, nil
}

func (a *application) publishOptions(id string) []jetstream.PublishOpt {
	options := []jetstream.PublishOpt{jetstream.WithMsgID(id)}
	if a.guarded {
		options = append(options, jetstream.WithRetryAttempts(0)) // they would multiply the repeats
	}
	return options
}

func (a *application) consumeOptions() (options []jetstream.PullConsumeOpt) {
	if a.shortHeartbeat {
		options = append(options, jetstream.PullHeartbeat(shortHeartbeat))
	}
	return options
}

// guardCounts returns nil for an application without the guard.
func (a *application) guardCounts() *GuardCounts {
	if !a.guarded {
		return nil
	}
	stats := guard.Client(a.nc).Report().Stats
	return &GuardCounts{Repeats: stats.Repeats, Saved: stats.Saved, TakenBack: stats.TakenBack.Messages}
}
