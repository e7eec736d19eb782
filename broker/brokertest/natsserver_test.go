//go:build slow

package brokertest_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/internal/testenv"
)

func init() {
	brokers["nats-server"] = func(t *testing.T) *brokertest.Broker { return natstest.Start(t) }
	streamBrokers["nats-server"] = func(t *testing.T, c brokertest.Config) *brokertest.Broker {
		return natstest.Start(t, natstest.Config{Config: c, JetStream: true, Server: func(o *server.Options) {
			permissions := &server.Permissions{Publish: &server.SubjectPermission{Deny: []string{forbiddenPull}}}
			o.Username, o.Password = "", ""
			o.Users = []*server.User{{Username: c.User, Password: c.Password, Permissions: permissions}}
			o.JetStreamDomain = "hub"
		}})
	}
}

func TestMissedWithAMappedSubject(t *testing.T) {
	for name, start := range map[string]func(*testing.T) *brokertest.Broker{
		"vigil": func(t *testing.T) *brokertest.Broker {
			rules := &broker.AccountRules{Mappings: []broker.Mapping{{Subject: "old", To: []broker.MappedTo{{Subject: "new", Percent: 100}}}}}
			return brokertest.Start(t, brokertest.Config{Broker: broker.Config{Accounts: []broker.Account{{Name: broker.GlobalAccount, Rules: rules}}}})
		},
		"nats-server": func(t *testing.T) *brokertest.Broker {
			b := natstest.Start(t)
			testenv.Must(t, natstest.Server(t, b).GlobalAccount().AddWeightedMappings("old", server.NewMapDest("new", 100)))
			return b
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := start(t)
				early := b.Publish(t, "old", []byte("early"))
				subscribe(t, connectInMemory(t, b), "new")
				b.AwaitSubscribers(t, "new", 1)
				b.Publish(t, "old", []byte("in time"))
				b.AwaitIdle(t, time.Second)
				if got := b.Missed("old"); !slices.Equal(got, []int{early}) {
					t.Errorf("missed %v, want only %d", got, early)
				}
			})
		})
	}
}
