package broker

import (
	"context"
	"sync"
	"time"

	"vigil/broker/internal/monitor"
)

// statisticsInterval is how often the system account gets statistics. Tools such as "nats server
// watch" expect nats-server's interval.
const statisticsInterval = 10 * time.Second

// publishStatistics publishes the statistics of the broker and of its accounts, until done is
// closed. Shutdown waits for it.
func (s *system) publishStatistics(done <-chan struct{}) {
	ticker := time.NewTicker(statisticsInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-done:
			return
		}
		s.publishServerEvent("STATSZ", s.monitor.StatisticsEvent)
		events := sync.OnceValue(s.monitor.AccountEvents)
		for _, t := range s.accounts.all() {
			s.publishEvent("$SYS.ACCOUNT."+t.name+".SERVER.CONNS", func() []byte { return events()[t.name] })
		}
	}
}

// publishServerEvent queues the event $SYS.SERVER.<server ID>.<name>, see publishEvent.
func (s *system) publishServerEvent(name string, create func() []byte) {
	s.publishEvent("$SYS.SERVER."+s.info.ServerID+"."+name, create)
}

// publishShutdown publishes the broker's last event. If it has subscribers, publishShutdown waits until
// they have it, or until ctx is done.
func (s *system) publishShutdown(ctx context.Context) {
	subscribed := false
	s.publishServerEvent("SHUTDOWN", func() []byte {
		subscribed = true
		return s.monitor.ServerEvent()
	})
	sent := s.events.sent()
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

// publishAccountEvent queues the event $SYS.ACCOUNT.<account>.<name> about a connection. describe is called only if the
// event has subscribers.
func (s *system) publishAccountEvent(account, name string, describe func() *monitor.Conn) {
	s.publishEvent("$SYS.ACCOUNT."+account+"."+name, func() []byte { return s.monitor.Event(describe()) })
}

// publishLoginFailure is like publishAccountEvent, for a client whose login was refused.
func (s *system) publishLoginFailure(describe func() *monitor.Conn) {
	s.publishServerEvent("CLIENT.AUTH.ERR", func() []byte { return s.monitor.Event(describe()) })
}

// publishLameDuck queues the event that announces lame duck mode.
func (s *system) publishLameDuck() { s.publishServerEvent("LAMEDUCK", s.monitor.ServerEvent) }

// publishEvent queues an event in the system account. It calls create only if the event has subscribers. If create returns
// nil, there is no event.
func (s *system) publishEvent(subject string, create func() []byte) {
	if account := s.accounts.find(s.settings.cfg().SystemAccount); account != nil {
		s.accounts.publish(&s.events, account, subject, create)
	}
}
