package doctor

import (
	"cmp"
	"slices"
)

// StreamState is the state of a stream on the page.
type StreamState struct {
	Name     string `json:"name"`
	Account  string `json:"account"`
	Messages uint64 `json:"messages"`
	Bytes    uint64 `json:"bytes"`
	// Consumers are those with the most pending messages, up to maxConsumers. MoreConsumers is the number of the others.
	Consumers     []ConsumerState `json:"consumers"`
	MoreConsumers int             `json:"more_consumers,omitempty"`
}

// ConsumerState is the state of a consumer on the page.
type ConsumerState struct {
	Name    string `json:"name"`
	Pending uint64 `json:"pending"` // messages that were not delivered yet
	Unacked int    `json:"unacked"` // messages that were delivered and not acknowledged
}

const (
	maxStreams   = 100
	maxConsumers = 10
)

// streamStates returns the streams of all servers: first those with the most pending messages, up to maxStreams.
func (s *Snapshot) streamStates() []StreamState {
	states := []StreamState{}
	known := make(map[[2]string]bool) // in a cluster, several servers have the same stream
	for _, server := range s.Servers {
		for i := range server.Streams {
			stream := &server.Streams[i]
			key := [2]string{stream.Account, stream.name()}
			if !known[key] {
				known[key] = true
				states = append(states, stream.toState())
			}
		}
	}
	slices.SortStableFunc(states, func(a, b StreamState) int {
		return cmp.Or(cmp.Compare(b.pending(), a.pending()), cmp.Compare(a.Account, b.Account), cmp.Compare(a.Name, b.Name))
	})
	return states[:min(len(states), maxStreams)]
}

// name returns the stream's name. The monitoring has it in Name, the JetStream API in Config.Name.
func (s *Stream) name() string { return cmp.Or(s.Name, s.Config.Name) }

func (s *Stream) toState() StreamState {
	state := StreamState{Name: printableUpTo(s.name(), maxLabel), Account: printableUpTo(cmp.Or(s.Account, globalAccount), maxLabel),
		Messages: s.State.Messages, Bytes: s.State.Bytes, Consumers: []ConsumerState{}}
	for _, c := range s.Consumers {
		state.Consumers = append(state.Consumers, ConsumerState{printableUpTo(c.Name, maxLabel), c.Pending, c.Unacked})
	}
	slices.SortStableFunc(state.Consumers, func(a, b ConsumerState) int {
		return cmp.Or(cmp.Compare(b.Pending, a.Pending), cmp.Compare(b.Unacked, a.Unacked), cmp.Compare(a.Name, b.Name))
	})
	shown := min(len(state.Consumers), maxConsumers)
	state.MoreConsumers = len(state.Consumers) - shown
	state.Consumers = state.Consumers[:shown]
	return state
}

// pending returns the largest backlog of a consumer.
func (s *StreamState) pending() uint64 {
	if len(s.Consumers) == 0 {
		return 0
	}
	return s.Consumers[0].Pending
}
