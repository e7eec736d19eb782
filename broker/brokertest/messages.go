package brokertest

import "testing"

// Publish publishes a message directly in the broker, so faults do not affect it on its way there. When
// Publish returns, the broker has queued the message for all subscribers. The result is the message's
// number: 1 for the first message, 2 for the second. The numbers do not depend on the subject,
// and the servers of a cluster share them.
func (b *Broker) Publish(t testing.TB, subject string, data []byte) (id int) {
	t.Helper()
	ctx, cancel, _ := b.waitContext(t, nil)
	defer cancel()
	id, err := b.proxy.Publish(ctx, subject, data)
	if err != nil {
		t.Fatalf("brokertest: %v", err)
	}
	return id
}

// Missed returns the numbers of the messages that were published with Publish, but sent to no client.
// subject may have wildcards. Missed does not show whether a client has handled a message: use
// AssertDelivered for this. A message that is still on its way counts as missed, so call AwaitIdle first.
//
// Messages are recognized by their subject and payload, so use a different payload for each message.
// If the broker maps the subject, the payload is enough, unless a client has ever published it, too, or
// clients have published 65,536 different payloads.
// Only the last 65,536 messages are remembered.
//
// A message that a fault has cut off is missed, too. With TLS, a message counts as sent only with the whole record
// that has its end, because a client cannot decrypt a part. If a test fails in your own code, its log lists the
// missed messages.
func (b *Broker) Missed(subject string) []int { return b.proxy.Missed(subject) }

// AssertDelivered fails the test unless the client got each message published with Publish exactly
// once. ids are the numbers of the messages that the client got, in any order. Only messages to subject
// are checked; it may have wildcards.
func (b *Broker) AssertDelivered(t testing.TB, subject string, ids []int) {
	t.Helper()
	if err := b.proxy.CheckDelivered(subject, ids); err != nil {
		t.Errorf("brokertest: %v", err)
	}
}
