package messagecmd

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"vigil/cmd/vigil/internal/connect"
	"vigil/internal/base/units"
	"vigil/internal/base/wait"
	"vigil/internal/client"
	"vigil/internal/protocol/jsapi"
	"vigil/publisher"
	"vigil/subscriber"
)

// lookup makes the requests of vigil sub to the JetStream API, on the connection of its subscriber.
type lookup struct {
	sub       *subscriber.Subscriber
	publisher func() (*publisher.Publisher, error) // ends with sub
	domain    jsapi.Domain
	log       *consumerLog
}

func newLookup(sub *subscriber.Subscriber, log *consumerLog, domain jsapi.Domain) *lookup {
	share := sync.OnceValues(func() (*publisher.Publisher, error) { return publisher.From(sub) })
	return &lookup{sub: sub, publisher: share, domain: domain, log: log}
}

// read returns the answer to a request that changes nothing.
func (l *lookup) read(ctx context.Context, subject string) ([]byte, error) {
	pub, err := l.publisher()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, jsapi.ElectionTimeout)
	defer cancel()
	return connect.ReadAPI(ctx, pub, l.domain.Address(subject), nil, jsapi.IsServed)
}

func (l *lookup) consumer(ctx context.Context, name consumerName) (c jsapi.Consumer, err error) {
	answer, err := l.read(ctx, jsapi.ConsumerInfoOf(name.stream, name.consumer))
	switch {
	case err != nil:
		return c, err
	case jsapi.IsLeaderless(answer):
		return c, errors.New("it has no leader")
	}
	err = jsapi.Decode(answer, &c)
	return c, err
}

// secondLookAfter is the time in which a server handles the last acks, and delivers a message that it has just stored.
const secondLookAfter = 250 * time.Millisecond

// checkNoBacklog returns an error unless JetStream confirms that the consumers have no messages left.
func (l *lookup) checkNoBacklog(ctx context.Context) error {
	err := l.checkConsumers(ctx)
	if !errors.Is(err, errBacklog) {
		return err
	}
	_ = wait.For(ctx, secondLookAfter) // the next request returns the error of ctx
	return l.checkConsumers(ctx)
}

var errBacklog = errors.New("run the command again, or use a longer --wait")

func (l *lookup) checkConsumers(ctx context.Context) error {
	report := l.sub.Report()
	consumers := l.log.consumers()
	switch {
	case l.sub.Status().State == subscriber.StateReconnecting:
		return errNoConnection
	case report.ReplayErr != nil:
		return fmt.Errorf("the stream cannot be read: %v", explainReplay(report.ReplayErr))
	case len(consumers) == 0:
		return errors.New("the command has no consumer yet")
	}
	for _, name := range consumers {
		c, err := l.consumer(ctx, name)
		_, isRefused := errors.AsType[*publisher.PermissionError](err)
		switch {
		case isRefused: // only --durable needs this permission, and only its consumer holds messages back
		case errors.Is(err, context.DeadlineExceeded):
			return fmt.Errorf("the consumer %s does not answer", name.consumer)
		case err != nil:
			return fmt.Errorf("the state of the consumer %s is unknown: %v", name.consumer, err)
		case c.NumPending > 0 || c.Unacked > 0:
			return backlogError(&c)
		}
	}
	return nil
}

// backlogError describes the messages that a consumer has left.
func backlogError(c *jsapi.Consumer) error {
	text := fmt.Sprintf("the consumer %s still has %s", c.Name, units.Count(c.NumPending+uint64(c.Unacked), "message"))
	if c.Unacked > 0 {
		text += fmt.Sprintf(", and waits up to %v for an ack from another run", c.Config.AckWait)
	}
	return fmt.Errorf("%s; %w", text, errBacklog)
}

// addHeldSubjects adds the subjects that streams hold to the error for a subject without a stream. It returns other errors
// unchanged. The user may have mistyped one of these subjects.
func (l *lookup) addHeldSubjects(ctx context.Context, err error, typed string) error {
	if !errors.Is(err, subscriber.ErrNoStream) {
		return err
	}
	pub, shareErr := l.publisher()
	if shareErr != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	list := askAPI(ctx, pub, l.domain).ListForHint(client.OfPublisher(pub).JetStreamMayBeFar(l.domain))
	return fmt.Errorf("%w%s", err, jsapi.SubjectsHint(list, typed))
}

// askAPI returns a function that sends each request once. The empty domain is that of pub.
func askAPI(ctx context.Context, pub *publisher.Publisher, domain jsapi.Domain) jsapi.Ask {
	return func(subject string, body []byte) ([]byte, error) {
		reply, err := pub.Request(ctx, domain.Address(subject), body)
		if err != nil {
			return nil, err
		}
		return reply.Data, nil
	}
}
