// Package publisher sends messages and requests to a NATS broker. It detects a dead broker within 2 s, reconnects, and
// reports which messages may be lost.
//
//	pub, err := publisher.Connect(ctx, "nats://127.0.0.1:4222", publisher.Config{})
//	if err != nil {
//		return err
//	}
//	defer pub.Close()
//	if err := pub.Publish(ctx, "orders.new", []byte("3 apples")); err != nil {
//		return err
//	}
//	reply, err := pub.Request(ctx, "price.of", []byte("apples"))
//
// It works with Vigil's broker and with every other NATS server or cluster. To receive messages, use package
// subscriber. [From] returns a Publisher that sends on the connection of a subscriber.
//
// # Has the message arrived?
//
// [Publisher.Publish] returns as soon as the client has accepted the message. From then on, a message is in one of
// three states:
//
//   - queued. If the connection is lost now, the message is sent on the next connection, before later messages;
//   - sent, but not confirmed. If the connection is lost now, the broker may or may not have
//     received the message. By default it is not sent again, and it is counted in Event.Unconfirmed. On Linux, a message
//     that has provably never left this machine is queued again, and counted in Event.TakenBack;
//   - confirmed: the server has the message. With the default heartbeat this usually takes less than a second.
//
// A confirmation does not prove that the server has passed the message on. If a server of a cluster fails, confirmed
// messages may not have reached the other servers. Only an answer from the receiver proves delivery.
//
// If a stream of the broker stores the messages of this subject, use [Publisher.Store]: it returns
// when the stream has stored the message, with its sequence.
//
// If a subject has no subscribers, the broker confirms its messages, too, but drops them. With Config.NeedReceiver, an
// event reports such messages. With Config.Confirmed as well, they are sent again until there is a subscriber.
//
// To wait for the confirmation, use [Publisher.PublishSync] for one message, or [Publisher.Flush] for all messages
// published before. After a lost connection, Config.Confirmed sends unconfirmed messages again, and
// Config.KeepUnconfirmed returns them in Event.AtRisk.
//
// A broker that was paused may process old messages when it continues, so unconfirmed messages can
// arrive after later ones.
//
// A request is sent once. Only Config.Confirmed sends it again, if the connection is lost before a confirmation and before
// the reply. If it is safe to execute a request twice, use [Repeat]: it then survives the death of a server.
//
// # Events
//
// Every change of the connection is reported as an [Event]: to Config.OnEvent, to Config.Logger and
// to loops over [Publisher.Events]. Package connection explains all kinds of events, and the causes
// of a loss. Package health answers health checks, and gives Prometheus its metrics.
//
// # Login and TLS
//
// Config.Auth is the login: see package auth. TLS is used with a tls:// URL, with Config.TLS, or if
// the broker requires it.
//
// # Errors
//
// For a message that is not valid, Publish returns an error at once: [ErrBadSubject],
// [ErrBadHeader], or a *[PayloadError] if it is larger than the broker accepts.
package publisher
