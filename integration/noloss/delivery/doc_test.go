//go:build slow

// Package delivery_test runs publishers, subscribers and queue groups on a broker at full speed, over sockets, while
// subscriptions are made and ended. It records every received message, and compares them with a simple model of the
// messages that must arrive, those that may arrive, and their order.
//
// The model is tested, too. It also checks nats-server, so that it does not require more than the reference does. And
// it must find the error in histories with one changed message.
//
//	go test -tags slow -race ./integration/noloss/delivery                    some seconds
//	VIGIL_TEST=long go test -tags slow -race ./integration/noloss/delivery    more messages, more often
package delivery_test
