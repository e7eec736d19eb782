//go:build slow && unix

package leaderloss_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/lab/cluster"
	"vigil/internal/testenv"
)

var names = [cluster.Size]string{"n1", "n2", "n3"}

const password = "secret"

// settings has all streams in the account SHOP. PARTNER has JetStream, too, so its API answers that no stream holds a subject.
const settings = `
server_name: %s
jetstream { store_dir: %q }
accounts {
  SHOP {
    jetstream: enabled
    users: [ {user: shop, password: secret} ]
    mappings { "orders.*.*": "part.{{wildcard(1)}}.{{partition(3,2)}}.{{wildcard(2)}}" }
    exports: [ {service: "shared.>"} ]
  }
  PARTNER {
    jetstream: enabled
    users: [ {user: partner, password: secret} ]
    imports: [ {service: {account: SHOP, subject: "shared.>"}} ]
  }
  $SYS { users: [ {user: sys, password: secret} ] }
}
`

// requestTimeout is for requests that are repeated, because an election drops them.
const requestTimeout = 2 * time.Second

// site is a cluster, and an administrator's view of its streams.
type site struct {
	// victim does not lead the cluster, so the JetStream API still answers during the fault. Only then can a
	// publisher take that answer as proof of a missing stream.
	victim     *cluster.Server
	victimName string
	survivor   *cluster.Server // has the clients
	js         jetstream.JetStream
	streams    map[string]jetstream.Stream

	mu      sync.Mutex
	elected map[string]time.Time // the latest election of each stream; guarded by mu
}

func startSite(t *testing.T) *site {
	servers := cluster.Start(t, cluster.Config{OnLoopback: true, NoLocal: true, Settings: func(i int, s *cluster.Server) string {
		return fmt.Sprintf(settings, names[i], s.StoreDir())
	}})
	leader := clusterLeader(t, connect(t, servers[0], "sys"))
	victim := (leader + 1) % cluster.Size
	s := &site{
		victim: servers[victim], victimName: names[victim], survivor: servers[leader],
		streams: make(map[string]jetstream.Stream), elected: make(map[string]time.Time),
	}
	nc := connect(t, s.survivor, "shop")
	s.js = testenv.MustGet[jetstream.JetStream](t)(jetstream.New(nc, jetstream.WithDefaultTimeout(requestTimeout)))
	testenv.MustGet[*nats.Subscription](t)(nc.Subscribe("$JS.EVENT.ADVISORY.STREAM.LEADER_ELECTED.*", s.recordElection))
	return s
}

func connect(t *testing.T, server *cluster.Server, user string) *nats.Conn {
	nc := testenv.MustGet[*nats.Conn](t)(nats.Connect(server.URL(), nats.UserInfo(user, password), nats.Timeout(testenv.Patience)))
	t.Cleanup(nc.Close)
	return nc
}

// clusterLeader returns the index of the server that answers for the JetStream API.
func clusterLeader(t *testing.T, system *nats.Conn) int {
	var answer struct {
		Data struct {
			Cluster struct{ Leader string } `json:"meta_cluster"`
		}
	}
	testenv.Eventually(t, "the cluster's leader", func() bool {
		m, err := system.Request("$SYS.REQ.SERVER.PING.JSZ", nil, requestTimeout)
		return err == nil && json.Unmarshal(m.Data, &answer) == nil && answer.Data.Cluster.Leader != ""
	})
	return slices.Index(names[:], answer.Data.Cluster.Leader)
}

func (s *site) createStream(t *testing.T, cfg jetstream.StreamConfig) {
	testenv.Eventually(t, "the stream "+cfg.Name, func() bool {
		stream, err := s.js.CreateStream(t.Context(), cfg)
		s.streams[cfg.Name] = stream
		return err == nil
	})
}

// moveLeadersToVictim returns when the victim leads all streams.
func (s *site) moveLeadersToVictim(t *testing.T) {
	request := fmt.Appendf(nil, `{"placement": {"preferred": %q}}`, s.victimName)
	testenv.Eventually(t, "all leaders at "+s.victimName, func() bool {
		moved := 0
		for name, stream := range s.streams {
			info, err := stream.Info(t.Context())
			switch {
			case err != nil || info.Cluster.Leader == "":
			case info.Cluster.Leader == s.victimName:
				moved++
			default: // the next round shows the result
				_, _ = s.js.Conn().Request("$JS.API.STREAM.LEADER.STEPDOWN."+name, request, requestTimeout)
			}
		}
		return moved == len(s.streams)
	})
}

func (s *site) recordElection(m *nats.Msg) {
	var advisory struct {
		Stream, Leader string
		Timestamp      time.Time
	}
	if json.Unmarshal(m.Data, &advisory) != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.elected[advisory.Stream] = advisory.Timestamp
}

// electedAt returns the time of the stream's latest election.
func (s *site) electedAt(stream string) time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.elected[stream]
}

// awaitElections waits until each stream has elected a leader after the fault began, and returns how long each one took.
func (s *site) awaitElections(t *testing.T, began time.Time) map[string]time.Duration {
	took := make(map[string]time.Duration)
	for name := range s.streams {
		testenv.Eventually(t, "a new leader of "+name, func() bool { return s.electedAt(name).After(began) })
		took[name] = s.electedAt(name).Sub(began)
	}
	return took
}

// awaitReplicas waits until the victim follows the new leader of each stream.
func (s *site) awaitReplicas(t *testing.T) {
	isVictimCurrent := func(peer *jetstream.PeerInfo) bool { return peer.Name == s.victimName && peer.Current }
	for name, stream := range s.streams {
		testenv.Eventually(t, "the old leader's replica of "+name, func() bool {
			info, err := stream.Info(t.Context())
			return err == nil && slices.ContainsFunc(info.Cluster.Replicas, isVictimCurrent)
		})
	}
}

// readOrders returns the sequences at which a stream has each order. It needs no consumer, which the dead server might get.
func (s *site) readOrders(t *testing.T, name string) map[string][]uint64 {
	stream, sequences, next := s.streams[name], make(map[string][]uint64), uint64(1)
	testenv.Eventually(t, "the messages of "+name, func() bool {
		info, err := stream.Info(t.Context())
		if err != nil || info.Cluster.Leader == "" {
			return false
		}
		for ; next <= info.State.LastSeq; next++ {
			m, err := stream.GetMsg(t.Context(), next)
			if err != nil {
				return false
			}
			sequences[string(m.Data)] = append(sequences[string(m.Data)], next)
		}
		return true
	})
	return sequences
}
