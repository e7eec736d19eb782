package jetstream

//vigil:pure

import (
	"fmt"
	"strconv"
	"strings"

	"vigil/broker/internal/service"
	"vigil/broker/jetstream/internal/api"
)

// The readers of nats.go differ in which answers of a server reach their program. This file has the answers for those
// that an error in the API does not reach.

const (
	// maxMovedReaders limits each map in movedReaders, because clients choose the names.
	maxMovedReaders = 1024
	// refusedResets is how often the reset of an ordered consumer gets errMoved. nats.go passes that error on only after
	// MaxResetAttempts, which has no limit by default. Its fourth attempt comes after 7 s.
	refusedResets = 3
)

// movedReaders has the readers that still use a moved stream at its old place.
type movedReaders struct {
	refusals map[string]int  // by the name of an ordered consumer, which is the same in each attempt
	logged   map[string]bool // names without their serial numbers
}

// cutSerial splits the name of an ordered consumer. A reader names its consumers NAME_1, NAME_2 and so on.
// serial is 0 for other names.
func cutSerial(name string) (prefix string, serial uint64) {
	if i := strings.LastIndexByte(name, '_'); i > 0 {
		if serial, err := strconv.ParseUint(name[i+1:], 10, 64); err == nil {
			return name[:i], serial
		}
	}
	return name, 0
}

// isOrderedReset reports whether a running ordered pull consumer replaces its consumer. The first one is not included:
// its program gets the error.
func isOrderedReset(c *api.ConsumerConfig) bool {
	_, serial := cutSerial(c.Name)
	return serial > 1 && c.Durable == "" && c.DeliverSubject == "" && c.AckPolicy == api.AckNone && c.MemoryStorage
}

// createMovedConsumer answers a request for a new consumer of a moved stream. It creates none.
func (s *stream) createMovedConsumer(r *api.Request, config api.ConsumerConfig) (any, *api.Error) {
	if !isOrderedReset(&config) {
		return nil, s.errMoved()
	}
	s.logMovedReader(config.Name, r.Reply)
	if s.moved.refusals == nil {
		s.moved.refusals = make(map[string]int)
	}
	if n := s.moved.refusals[config.Name]; n < refusedResets && len(s.moved.refusals) < maxMovedReaders {
		s.moved.refusals[config.Name] = n + 1
		return nil, s.errMoved()
	}
	delete(s.moved.refusals, config.Name)
	// Only a success ends the attempts. Fetch and Next then send a pull request, and get errMoved. Messages and Consume
	// would start another reset, but the priority group makes them fail.
	config.PriorityGroups = []string{"moved"}
	info := service.ConsumerInfo{Stream: s.config.Name, Name: config.Name, Config: &config}
	return api.ConsumerResponse{Head: api.NewHead(r.Kind), ConsumerInfo: info}, nil
}

// refuseMovedPull ends a pull request. nats.go shows the text of the first status, but ends its loops only at the
// second. Its Messages returns only constant errors, so the log must name the new place.
func (s *stream) refuseMovedPull(name string, reply []byte) {
	s.logMovedReader(name, reply)
	s.out.Status(reply, s.movedStatus(), "")
	s.out.Status(reply, consumerDeleted, "")
}

// notifyMoved must be called before a consumer of a moved stream is closed. It makes the readers notice the move.
func (c *streamConsumer) notifyMoved() {
	s := c.stream
	for _, reply := range c.RequestReplies() {
		s.logMovedReader(c.Name, reply)
		s.out.Status(reply, s.movedStatus(), "")
	}
	config := &c.Config
	if config.Durable == "" && !config.IsForSourcing() && config.FlowControl && config.AckPolicy == api.AckNone && config.MaxDeliver == 1 {
		// An ordered push consumer, such as a watcher. If a heartbeat shows a gap, its client creates another consumer
		// at once, and gets errMoved. Otherwise it would wait for 10 to 20 s.
		target, delivered := []byte(config.DeliverSubject), c.Describe().Delivered
		s.logMovedReader(c.Name, target)
		s.out.Status(target, "100 Idle Heartbeat", fmt.Sprintf("Nats-Last-Consumer: %d\r\nNats-Last-Stream: %d\r\n", delivered.Consumer+1, delivered.Stream))
	}
}

// logMovedReader logs a reader and the new place once. inbox is a subject to which its client subscribes.
func (s *stream) logMovedReader(name string, inbox []byte) {
	key, _ := cutSerial(name)
	if s.moved.logged[key] || len(s.moved.logged) >= maxMovedReaders {
		return
	}
	if s.moved.logged == nil {
		s.moved.logged = make(map[string]bool)
	}
	s.moved.logged[key] = true
	s.warn("a client reads a moved stream at its old place", "consumer", fmt.Sprintf("%.255s", name), "cid", s.findSubscriber(inbox, false),
		"account", s.accountName, "error", s.errMoved().Description)
}
