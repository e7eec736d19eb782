//go:build slow

package randomfaults

import (
	"context"
	"crypto/tls"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/lab/cluster"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// library hides the differences between nats.go and package subscriber.
type library interface {
	// subscribe gets a maxMessages other than 0 only for package subscriber.
	subscribe(subject string, maxMessages int, handle func(payload []byte)) (subscription, error)
	status() connection.Status
	close()
}

type subscription struct {
	drain, unsubscribe func() error
	hasEnded           func() bool
}

// connect connects with default timeouts. The client learns the other servers from the one at url. secure may be nil.
func connect(t *testing.T, kind clientKind, url string, secure *tls.Config, onEvent func(connection.Event)) library {
	if !kind.usesNATSGo() {
		s, err := subscriber.Connect(t.Context(), url, subscriber.Config{Name: string(kind), TLS: secure, OnEvent: onEvent, NoSecondLine: kind == noSecondLine})
		testenv.Must(t, err)
		return vigilLibrary{kind, s}
	}
	return natsLibrary{kind, connectNATS(t, kind, url, secure, onEvent)}
}

// connectNATS is connect for the kinds that use nats.go.
func connectNATS(t *testing.T, kind clientKind, url string, secure *tls.Config, onEvent func(connection.Event)) *nats.Conn {
	options := []nats.Option{nats.Name(string(kind)), nats.MaxReconnects(-1), nats.ErrorHandler(cluster.IgnoreError)}
	if secure != nil {
		options = append(options, nats.Secure(secure))
	}
	if kind != plainNATS {
		options = append(options, guard.Option(guard.Config{OnEvent: onEvent}))
	}
	nc, err := nats.Connect(url, options...)
	testenv.Must(t, err)
	return nc
}

type vigilLibrary struct {
	kind clientKind
	conn *subscriber.Subscriber
}

func (l vigilLibrary) status() connection.Status { return l.conn.Status() }
func (l vigilLibrary) close()                    { _ = l.conn.Close() }

func (l vigilLibrary) subscribe(subject string, maxMessages int, handle func([]byte)) (subscription, error) {
	var options []subscriber.Option
	if l.kind == redundant {
		options = append(options, subscriber.Redundant())
	}
	if maxMessages > 0 {
		options = append(options, subscriber.MaxMessages(int64(maxMessages)))
	}
	s, err := l.conn.SubscribeFunc(subject, func(m *subscriber.Msg) { handle(m.Data) }, options...)
	if err != nil {
		return subscription{}, err
	}
	drain := func() error { return s.Drain(context.Background()) }
	return subscription{drain, s.Unsubscribe, isClosed(s.Done())}, nil
}

type natsLibrary struct {
	kind clientKind
	conn *nats.Conn
}

func (l natsLibrary) status() connection.Status { return guard.Status(l.conn) }
func (l natsLibrary) close()                    { l.conn.Close() }

func (l natsLibrary) subscribe(subject string, _ int, handle func([]byte)) (subscription, error) {
	handler := func(m *nats.Msg) { handle(m.Data) }
	if l.kind != guardSubscribe {
		s, err := l.conn.Subscribe(subject, handler)
		return subscription{s.Drain, s.Unsubscribe, func() bool { return !s.IsValid() }}, err
	}
	s, err := guard.Subscribe(l.conn, subject, handler)
	if err != nil {
		return subscription{}, err
	}
	return subscription{s.Drain, s.Unsubscribe, isClosed(s.Done())}, nil
}

func isClosed(done <-chan struct{}) func() bool {
	return func() bool {
		select {
		case <-done:
			return true
		default:
			return false
		}
	}
}
