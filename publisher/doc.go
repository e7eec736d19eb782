// Package publisher sends messages and requests to Vigil's broker, or any other NATS server. It detects a dead server
// within 2 s, reconnects, and counts the messages that may be lost.
//
//	pub, err := publisher.Connect(ctx, "nats://127.0.0.1:4222", publisher.Config{})
//	if err != nil {
//		return err
//	}
//	defer pub.Close()
//	_, err = pub.EnsureStream(ctx, publisher.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}})
//	if err != nil {
//		return err
//	}
//	_, err = pub.Store(ctx, "orders.new", []byte("3 apples"))
//
// Give ctx a deadline, because these calls try again during an outage. If they time out without a connection, the text of
// the error has the duration and the latest cause of the outage. Publish and Flush return only ctx.Err(), which can be
// compared with ==; [Publisher.Status] shows the outage.
//
// To receive messages, use package subscriber. [From] returns a Publisher that sends on the connection of a subscriber.
//
// # Has the message arrived?
//
//   - [Publisher.Store] returns when a stream has stored the message.
//   - [Publisher.Request] returns when a subscriber has replied.
//   - [Publisher.PublishSync] and [Publisher.Flush] return when the server has the messages. That does not prove that a
//     subscriber gets them.
//   - [Publisher.Publish] returns when the message is queued. With Config.Confirmed, it is sent again if the connection is
//     lost before the server has confirmed it.
//
// Messages are bytes. Encode a value yourself, for a subscriber.Typed with json.Marshal.
//
// # Events
//
// Config.OnEvent, Config.Logger and loops over [Publisher.Events] get an [Event] for each change of the connection.
// After a reconnect, Event.Unconfirmed counts the messages that may be lost. The times DeafFrom and DeafTo concern only
// incoming messages, such as replies. Package connection explains all events. Package health serves health checks and metrics.
package publisher
