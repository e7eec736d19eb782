// Package subscriber receives messages from a NATS broker. It detects a dead broker within 2 s,
// reconnects, and reports the time in which messages may have been missed. In a cluster, a
// subscription with [Redundant] misses no message when a server fails.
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
//
// It works with Vigil's broker and with every other NATS server or cluster. To send messages and
// requests use package publisher. publisher.From(sub) sends them on the same connection.
//
// # Receive
//
//	with a handler   sub.SubscribeFunc(subject, handler)
//	in a loop        s, err := sub.Subscribe(subject); for msg, err := range s.Messages(ctx)
//	from a channel   s.Channel(), for select
//	as values        Typed[T]{Subscription: s}, or TypedFunc: decodes JSON, or uses your own Codec
//
// Options of a subscription: [Queue], [MaxMessages], [Concurrency], [MaxPending], [DropNewest],
// [DropOldest], [Block], [DropRepeats], [Reuse], [Redundant], [Replay]. To answer a request, call
// [Msg.Respond].
//
// The messages of one subscription arrive in the order in which the broker sent them.
//
// # Events
//
// Every change of the connection is reported as an [Event]: to Config.OnEvent, to Config.Logger and
// to loops over [Subscriber.Events]. When the broker's machine loses power and comes back, the
// events read:
//
//	connected: nats://127.0.0.1:4222
//	suspect: nats://127.0.0.1:4222: no data for 1.20 s, 5 PINGs unanswered; probable cause: host or network gone
//	lost: nats://127.0.0.1:4222: stale connection, host or network gone (last data 1.80 s ago, 12 PINGs unanswered)
//	retrying: nats://127.0.0.1:4222: attempt 1 in 23 ms
//	resumed: nats://127.0.0.1:4222: messages published from 12:00:01.120 to 12:00:04.430 may be missing
//
// Package connection explains all kinds of events, and the causes of a loss. Package health answers
// health checks, and gives Prometheus its metrics.
//
// # What may be missed
//
// NATS does not keep messages for a subscriber that is not connected. Messages published in the
// deaf window, from Event.DeafFrom to Event.DeafTo of an EventResumed, may be missing. Two options
// prevent that:
//
//   - [Redundant] keeps the subscription at two servers of a cluster. It misses no message if one of
//     them fails. EventProtected, EventUnprotected, EventLinesDiffer and Status.Protection report
//     whether the second server has the messages.
//   - [Replay] reads a JetStream stream that stores the messages. It misses none, even if no server
//     could be reached.
//
// Without them, get the missing messages from another source. DeafFrom and DeafTo are times of
// the local clock. The missing messages reached the broker between them, but may have been published
// slightly earlier. EventResumed comes when the broker has confirmed all subscriptions again.
//
// Wait until DeafTo before you fetch. In a cluster, it is 250 ms after that confirmation, because
// the other servers must learn the subscriptions. A stale connection that works again has a window
// there, too, which ends 2.25 s later: its server may have lost its routes. With
// Event.PublishersAtRisk, messages of publishers at the server that was left may be missing even
// after DeafTo, or with an empty window.
//
// In a cluster, the Subscriber shortens the deaf window by default: if messages were flowing and the
// server is 300 ms late with an answer, it also subscribes at a second server. Config.NoSecondLine
// turns that off.
//
// A queue group misses messages even after EventResumed, which then has QueueGroupsAtRisk: the other
// servers of a cluster continue to route a share to the dead member. docs/cluster.md#queue-groups
// has the duration, and what helps.
//
// # Slow consumers
//
// Messages are queued until the loop or handler takes them, up to 1,048,576 messages and 128 MiB for
// each subscription. What happens when a queue is full:
//
//	by default     reading pauses for up to 150 ms; then the newest messages are dropped
//	DropNewest     the newest are dropped at once
//	DropOldest     the oldest are dropped at once
//	Block(d)       reading pauses for up to d; then the newest are dropped
//
// A pause stops all subscriptions of this Subscriber. Dropped messages are counted in [Stats] and
// reported by an EventSlowConsumer.
//
// # Login and TLS
//
// Config.Auth is the login: see package auth. TLS is used with a tls:// URL, with Config.TLS, or if
// the broker requires it. If a login or a certificate is refused after Connect has returned, the
// Subscriber continues to try, since both can be renewed while it runs.
//
// # Close
//
// [Subscriber.Drain] closes the Subscriber after all messages that the broker had sent were
// handled, [Subscriber.Close] at once. A single subscription ends with its Drain or Unsubscribe, or
// with the option MaxMessages. The Subscriber also closes when Config.Context ends, and after
// Config.GiveUpAfter without a connection: loops and methods then return an error that wraps
// [ErrClosed] and the reason.
package subscriber
