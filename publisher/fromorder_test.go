package publisher_test

import (
	"fmt"
	"testing"

	"vigil/broker/brokertest"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// A program that subscribes and then publishes with From receives its own message, without a Flush in between.
// docs/go.md#publish promises that.
func TestFromPublishesAfterTheSubscription(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	sub, err := subscriber.Connect(t.Context(), b.URL(), subscriber.Config{Heartbeat: heartbeat.Relaxed()})
	testenv.Must(t, err)
	defer sub.Close()
	pub, err := publisher.From(sub)
	testenv.Must(t, err)

	for i := range 200 { // with a wrong order, only some messages would be missing
		subject := fmt.Sprint("orders.", i)
		received := make(chan struct{}, 1)
		_, err := sub.SubscribeFunc(subject, func(*subscriber.Msg) { received <- struct{}{} })
		testenv.Must(t, err)
		testenv.Must(t, pub.Publish(t.Context(), subject, []byte("3 apples")))
		testenv.Await(t, "the message to "+subject, received)
	}
}
