// Package subscriber receives messages from Vigil's broker, or any other NATS server. It detects a
// dead server within 2 s, reconnects, and reports the time in which messages may be missing.
//
//	sub, err := subscriber.Connect(ctx, "nats://127.0.0.1:4222", subscriber.Config{
//		OnEvent: func(e subscriber.Event) { log.Print(e) },
//	})
//	if err != nil {
//		return err
//	}
//	defer sub.Close()
//	_, err = sub.SubscribeFunc("orders.>", func(m *subscriber.Msg) {
//		fmt.Printf("%s: %s\n", m.Subject, m.Data)
//	})
//	if err != nil {
//		return err
//	}
//	<-ctx.Done()
//
// docs/go.md has a complete worker, with retries and a shutdown by [Subscriber.Drain]. To answer a
// request, call [Msg.Respond]. To send messages and requests, use package publisher.
//
// # Choose a subscription
//
// A plain subscription gets only the messages that are published while it is connected. To get the
// others, too, let a stream store them, and pass one of these options:
//
//	Replay()                 all messages in order, also after a lost connection
//	Replay(Durable(name))    also after a restart of the program; one message at a time
//	Replay(Workers(name))    jobs that programs share, many at once and in any order
//
// See [Replay], [Durable], [Workers] and [Msg.Retry]. In a cluster, [Redundant] survives the failure
// of one server without a stream.
//
// # Receive
//
//	with a handler   sub.SubscribeFunc(subject, handler)
//	in a loop        s, err := sub.Subscribe(subject); for msg, err := range s.Messages(ctx)
//	in batches       for batch, err := range s.Batches(ctx, 100)
//	from a channel   s.Channel(), for select
//	as values        Typed[T]{Subscription: s}, or TypedFunc: decodes JSON, or uses your own Codec
//
// Messages arrive in the order in which the server sent them. [MaxPending] explains what happens if
// the program is too slow. Further options are [Queue], [MaxMessages], [Concurrency], [DropRepeats]
// and [Reuse].
//
// # Events
//
// Config.OnEvent, Config.Logger and loops over [Subscriber.Events] get an [Event] for each change of
// the connection. When the server's machine loses power and comes back, the events read:
//
//	connected: nats://127.0.0.1:4222
//	suspect: nats://127.0.0.1:4222: no data for 1.20 s, 5 PINGs unanswered; probable cause: host or network gone
//	lost: nats://127.0.0.1:4222: stale connection, host or network gone (last data 1.80 s ago, 12 PINGs unanswered)
//	retrying: nats://127.0.0.1:4222: attempt 1 in 23 ms
//	resumed: nats://127.0.0.1:4222: messages published from 12:00:01.120 to 12:00:04.430 may be missing
//
// These two times are Event.DeafFrom and Event.DeafTo. Package connection explains all events and
// their fields. Package health serves health checks and metrics.
package subscriber
