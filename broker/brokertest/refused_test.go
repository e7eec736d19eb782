//go:build slow

package brokertest_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
)

// restricted start a broker whose user may have two subscriptions, but none to "secret".
var restricted = map[string]func(*testing.T, brokertest.Config) *brokertest.Broker{
	"vigil": func(t *testing.T, c brokertest.Config) *brokertest.Broker {
		permissions := &broker.Permissions{Subscribe: broker.Subjects{Deny: []string{"secret"}}}
		c.Broker.Users = []broker.User{{Name: c.User, Proof: broker.Password(c.Password), Permissions: permissions}}
		c.Broker.MaxSubscriptions = 2
		return brokertest.Start(t, c)
	},
	"nats-server": func(t *testing.T, c brokertest.Config) *brokertest.Broker {
		return natstest.Start(t, natstest.Config{Config: c, Server: func(o *server.Options) {
			o.Username, o.Password = "", ""
			o.Users = usersWithout("secret")
			o.MaxSubs = 2
		}})
	},
}

func usersWithout(subject string) []*server.User {
	permissions := &server.Permissions{Subscribe: &server.SubjectPermission{Deny: []string{subject}}}
	return []*server.User{{Username: "app", Password: "p", Permissions: permissions}}
}

func TestRefusedSubscriptionsDoNotCount(t *testing.T) {
	for name, start := range restricted {
		for transport, withTLS := range map[string]bool{"plain": false, "TLS": true} {
			t.Run(name+"/"+transport, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := start(t, brokertest.Config{User: "app", Password: "p", TLS: withTLS})
					nc := connectInMemory(t, b, nats.UserInfo("app", "p"))
					b.BlackHole(t, brokertest.FromBroker) // the kit must not depend on the client getting the -ERR
					for _, subject := range []string{"a", "secret", "b", "third"} {
						subscribe(t, nc, subject)
					}
					await := func(subject string) func(testing.TB) {
						return func(t testing.TB) { b.AwaitSubscribers(t, subject, 1, brokertest.Within(time.Second)) }
					}
					wantFailure(t, "the broker has refused secret: 'Permissions Violation", await("secret"))
					wantFailure(t, "there are 0", await("third"))
					await("a")(t)
					await("b")(t)
					b.Heal(t)
					b.AwaitReconnect(t)
					if pongs := strings.Count(b.Transcript(""), "< PONG"); pongs != 1 {
						t.Errorf("the client got %d PONGs for one PING:\n%s", pongs, b.Transcript(""))
					}
				})
			})
		}
	}
}

func TestSubscriptionsThatNewPermissionsRefuse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		denied := "first"
		b := natstest.Start(t, natstest.Config{Server: func(o *server.Options) { o.Users = usersWithout(denied) }})
		nc := connectInMemory(t, b, nats.UserInfo("app", "p"))
		for _, subject := range []string{"first", "second", "third"} {
			subscribe(t, nc, subject)
		}
		b.AwaitSubscribers(t, "third", 1)
		within := brokertest.Within(time.Minute)

		b.Restart(t)
		b.AwaitReconnect(t, within) // the client did not have "first" before either

		denied = "second"
		b.Restart(t)
		wantFailure(t, "not subscribed to second (the broker has refused", func(t testing.TB) { b.AwaitReconnect(t, within) })

		denied = "third"
		natstest.Reload(t, b, nil)
		wantFailure(t, "there are 0", func(t testing.TB) { b.AwaitSubscribers(t, "third", 1, within) })
	})
}
