package broker

import (
	"context"
	"sync"
	"time"
)

// statisticsInterval is how often the system account gets statistics. Tools such as "nats server
// watch" expect nats-server's interval.
const statisticsInterval = 10 * time.Second

// publishStatistics publishes the statistics of the broker and of its accounts, until Shutdown is
// called. Shutdown waits for it.
func (b *Broker) publishStatistics() {
	ticker := time.NewTicker(statisticsInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-b.lifetime.Done():
			return
		}
		b.publishServerEvent("STATSZ", b.monitor.StatisticsEvent)
		events := sync.OnceValue(b.monitor.AccountEvents)
		for _, t := range b.accounts.all() {
			b.publishEvent("$SYS.ACCOUNT."+t.name+".SERVER.CONNS", func() []byte { return events()[t.name] })
		}
	}
}

// publishServerEvent queues the event $SYS.SERVER.<server ID>.<name>, see publishEvent.
func (b *Broker) publishServerEvent(name string, create func() []byte) {
	b.publishEvent("$SYS.SERVER."+b.info.ServerID+"."+name, create)
}

// publishShutdown publishes the broker's last event. If it has subscribers, publishShutdown waits until
// they have it, or until ctx is done.
func (b *Broker) publishShutdown(ctx context.Context) {
	subscribed := false
	b.publishServerEvent("SHUTDOWN", func() []byte {
		subscribed = true
		return b.monitor.ServerEvent()
	})
	sent := b.events.sent()
	if !subscribed || sent == nil {
		return
	}
	// Clients that connect all the time cause more events, so the queue may never become empty.
	ctx, cancel := context.WithTimeout(ctx, lingerFor)
	defer cancel()
	select {
	case <-sent:
	case <-ctx.Done():
	}
}
