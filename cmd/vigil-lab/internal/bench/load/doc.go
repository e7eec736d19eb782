// Package load is the load generator of the bench: it publishes, receives, and checks every delivered byte. It uses neither
// a client library nor the broker's parser, so that their faults cannot hide those of the broker.
//
//	publishers ──chunks──► broker ──deliveries──► Receiver ─► Checker
//	     ▲                                                       │
//	     └──────────── window: published, not yet delivered ◄────┘
//
// A [Flow] is the traffic of a scenario: publishers, subscribers, subjects and messages. A [Dialect] writes and reads the
// operations of a protocol on a [Conn]. A chunk is one write of a publisher, with many messages. A delivery is the
// operation with which a subscriber receives a message.
//
// # What is checked
//
// In a measured round ([Flow.Run]), every delivered byte is compared with the expected one, and at the end all published
// messages must have arrived. In a verifying round ([Flow.Verify]) the messages have numbers: for each subscriber, order,
// gaps and duplicates are checked.
//
// The window limits the number of messages that are published but not yet delivered, so that no broker has a reason to
// drop messages. The limit is the same for all brokers. A lost message is an error, and so is a stall: a given time
// without a delivery.
package load
