package publisher

import (
	"fmt"

	"vigil/internal/client"
)

// From returns a Publisher that sends on the connection of sub, a *subscriber.Subscriber. The two are then one client:
//
//   - Close or Drain of either closes both. Close first waits up to 1 s until the broker has confirmed the published
//     messages. Drain first handles the received messages, so handlers can still publish and send requests.
//   - They have the same events and the same Status. The Config of sub applies, for example OnEvent and InboxPrefix.
//   - Flush of either returns the messages and subscriptions that the broker has refused for both.
//   - The subscriptions of sub receive the Publisher's messages, unless its Config has NoEcho.
//   - The error of Close counts unsent acks, too.
//   - Pass only sub to health.Handler.
//
// Replies do not wait for handlers, so a handler may call Request and Store. If the queue of a subscription is full,
// replies are delayed by up to 150 ms, with the default heartbeat. With the option Block they could be delayed for much
// longer. So From returns an error if a subscription has this option, and later subscriptions cannot have it. From also
// returns an error if it was called for sub before.
//
// The Publisher has the default Config. For other settings, such as Confirmed or NeedReceiver, use Connect.
func From(sub Subscriber) (*Publisher, error) {
	p := &Publisher{subscriber: sub}
	p.init()
	shared, err := client.Share(sub, p.onRefused)
	if err != nil {
		return nil, fmt.Errorf("publisher: from: %w", err)
	}
	p.client, p.cfg = shared.Client, Config{InboxPrefix: shared.InboxPrefix}.withDefaults()
	return p, nil
}
