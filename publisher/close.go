package publisher

import (
	"cmp"
	"context"
	"errors"
	"time"
)

// Drain waits until the broker has processed everything published, and then closes the Publisher. If ctx ends first,
// Drain closes the Publisher at once and returns an *UnsentError with the number of messages left. It counts them as
// Close does. It also waits for the results of StoreAsync, and its error can wrap a *[StoreError]. For a
// Publisher from [From], it is the same as the subscriber's Drain.
func (p *Publisher) Drain(ctx context.Context) error {
	if p.subscriber != nil {
		return p.subscriber.Drain(ctx)
	}
	err := p.client.Settle(ctx) // waits until the broker has received everything
	if err == nil {
		err = p.client.Refused() // messages that the broker did not allow
	}
	outage := p.client.DescribeOutage(err)
	p.client.SendLast(ctx) // other goroutines may have published meanwhile
	p.receivers.report()
	closeErr := p.client.CloseWithin(ctx)
	if left, ok := errors.AsType[*UnsentError](closeErr); ok {
		left.Err, left.Outage = err, outage
	}
	return p.client.AddFailures(cmp.Or(closeErr, err))
}

// Close waits until the broker has processed everything published, and then closes the Publisher. By default, it waits
// for 1 s, and then for as long as the messages make progress. If 16 KiB or more are left, it allows a minute without
// progress, as nats.go's Publish does. After 2 s, it emits EventCloseDelayed. To limit the wait, call Drain, or set
// Config.CloseTimeout.
//
// Close waits for the results of StoreAsync by the same rule, and its error can wrap a *[StoreError]. It waits while the
// stream keeps storing messages. It gives up after 2 s without one, or after a minute if 16 KiB are left.
// If a job can take a second or more, call Drain.
//
// Close waits only while a connection is open. For a Publisher from [From], it is the same as the subscriber's Close.
//
// Close returns an *UnsentError if messages are left. That includes messages that were lost or dropped during the call, or
// in the outage in which it was made. The events and Stats have those of earlier outages. A second Close returns nil.
func (p *Publisher) Close() error {
	if p.subscriber != nil {
		return p.subscriber.Close()
	}
	began := time.Now()
	p.client.BeginEnd()
	stopReport := p.client.ReportSlowClose(p.cfg.CloseTimeout)
	if p.cfg.CloseTimeout >= 0 {
		p.sendLast(cmp.Or(p.cfg.CloseTimeout, DefaultCloseTimeout))
	}
	if p.cfg.CloseTimeout == 0 {
		p.client.AwaitUpload()
		p.client.AwaitPaused(context.Background(), began)
	}
	stopReport()
	p.receivers.report()
	ctx, cancel := context.WithTimeout(context.Background(), eventTimeout)
	defer cancel()
	return p.client.AddFailures(p.client.CloseWithin(ctx))
}

// sendLast waits for the results of the published messages. It needs no error: close counts the messages that are left.
func (p *Publisher) sendLast(timeout time.Duration) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	p.client.SendLast(ctx)
}

// eventTimeout limits how long Close waits for OnEvent.
const eventTimeout = time.Second
