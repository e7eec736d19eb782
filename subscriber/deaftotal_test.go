package subscriber_test

import (
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// Monitoring reads the report in the outage, and again while the event waits for the new subscription.
func TestOutageCountsOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		s := startLateSub(t, b, b.URL(), subscriber.Config{Dial: b.Dial})
		s.link.Heal(t)
		first := s.events.Nth(t, subscriber.EventResumed, 1)

		s.link.BlackHole(t, brokertest.ToBroker)
		b.BlackHole(t, brokertest.FromBroker)
		s.events.Nth(t, subscriber.EventLost, 2)
		testenv.MustGet[*subscriber.Subscription](t)(s.Subscribe("newer"))
		time.Sleep(time.Second)
		s.Report()
		b.Heal(t)
		s.passMessages(t, 2*time.Second)
		s.Report()
		s.link.Heal(t)
		second := s.events.Nth(t, subscriber.EventResumed, 2)
		if total, want := s.Report().Deaf, first.Deaf()+second.Deaf(); total != want {
			t.Errorf("the report counts %v for windows of %v:\n%v", total, want, &s.events)
		}
	})
}
