package jetstream

//vigil:pure

import (
	"vigil/broker/internal/service"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
	"vigil/internal/wire"
)

var consumerHandlers = []apiHandler{
	{"CONSUMER.CREATE.", 1, "consumer_create", (*engine).consumerCreate},
	{"CONSUMER.DURABLE.CREATE.", 2, "consumer_create", (*engine).durableCreate},
	{"CONSUMER.INFO.", 2, "consumer_info", (*engine).consumerInfo},
	{"CONSUMER.DELETE.", 2, "consumer_delete", (*engine).consumerDelete},
	{"CONSUMER.PAUSE.", 2, "consumer_pause", (*engine).consumerPause},
	{"CONSUMER.RESET.", 2, "consumer_reset", (*engine).consumerReset},
	{"CONSUMER.UNPIN.", 2, "consumer_unpin", (*engine).consumerUnpin},
	{"CONSUMER.NAMES.", 1, "consumer_names", (*engine).consumerNames},
	{"CONSUMER.LIST.", 1, "consumer_list", (*engine).consumerList},
}

// info returns the consumer's configuration and state for the API.
func (c *streamConsumer) info() service.ConsumerInfo {
	info := c.infoWithoutConfig()
	info.Config = new(c.config.WithLevels())
	return info
}

func (c *streamConsumer) infoWithoutConfig() service.ConsumerInfo {
	e := c.stream.engine
	env := e.newEnv(c.stream)
	c.pull.removeUnsubscribed(env)
	floor, pause := c.ackFloor(), c.config.PauseRemaining(e.clock.Wall())
	return service.ConsumerInfo{
		Stream: c.stream.config.Name, Name: c.name, Created: c.created,
		Delivered:  service.SequenceInfo{Consumer: c.delivered.consumer, Stream: c.delivered.stream, Last: clock.TimeOrNil(e.clock.ToWall(c.deliveredAt))},
		AckFloor:   service.SequenceInfo{Consumer: floor.consumer, Stream: floor.stream, Last: clock.TimeOrNil(e.clock.ToWall(c.ackedAt))},
		AckPending: c.unacked.len(), Redelivered: c.redelivered(), WaitingPulls: len(c.pull.requests), Pending: c.pending,
		PushBound: c.config.DeliverSubject != "" && c.push.hasSubscriber(env, &c.consumer), Now: e.clock.Date(), Cluster: e.cluster(),
		Paused: pause > 0, PauseRemaining: pause, PriorityGroups: c.priorityGroupsInfo(),
	}
}

// consumer returns the consumer that the request's subject names.
func (e *engine) consumer(r *api.Request) (*streamConsumer, *api.Error) {
	s, err := e.stream(r)
	if err != nil {
		return nil, err
	}
	if c := s.consumers.byName[r.Names[1]]; c != nil && len(r.Names) == 2 {
		return c, nil
	}
	return nil, api.ErrNoConsumer
}

// consumerOfEmptyRequest is like consumer, for a request that must have no payload other than {}.
func (e *engine) consumerOfEmptyRequest(r *api.Request) (*streamConsumer, *api.Error) {
	if r.Parse(&struct{}{}) != nil {
		return nil, api.Errorf(400, 10038, "expected an empty request payload")
	}
	return e.consumer(r)
}

func (e *engine) consumerInfo(r *api.Request) (any, *api.Error) {
	c, err := e.consumerOfEmptyRequest(r)
	if err != nil {
		return nil, err
	}
	return api.ConsumerResponse{Head: api.NewHead("consumer_info"), ConsumerInfo: c.info()}, nil
}

func (e *engine) consumerDelete(r *api.Request) (any, *api.Error) {
	c, err := e.consumerOfEmptyRequest(r)
	if err != nil {
		return nil, err
	}
	e.removeConsumer(c, consumerDeleted)
	return c.stream.answerLast(r, func() any { return api.Success{Head: api.NewHead("consumer_delete"), Success: true} })
}

const consumerDeleted = "409 Consumer Deleted"

// removeConsumer removes a consumer, and the messages that were kept only for it. It ends its pull requests with a status.
func (e *engine) removeConsumer(c *streamConsumer, status string) {
	needed := c.neededMessages()
	e.closeConsumer(c, status)
	c.stream.consumers.remove(c)
	if c.stored != nil {
		c.stream.stored.RemoveConsumer(c.name)
	}
	c.stream.deleteUnneeded(needed)
	e.adviseConsumer(c, "DELETED", "delete")
}

// closeConsumer ends a consumer's pull requests with a status, and stops its timer and its subscriptions.
func (e *engine) closeConsumer(c *streamConsumer, status string) {
	c.pull.endRequests(e.newEnv(c.stream), status)
	e.scheduler.Remove(&c.timer)
	e.unsubscribeAcks(c)
}

func (e *engine) consumerNames(r *api.Request) (any, *api.Error) {
	list, offset, err := e.listConsumers(r)
	if err != nil {
		return nil, err
	}
	part, p := api.PageOf(list, offset, api.NamesLimit)
	names := make([]string, len(part))
	for i, c := range part {
		names[i] = c.name
	}
	return struct {
		api.Head
		api.Page
		Consumers []string `json:"consumers"`
	}{api.NewHead("consumer_names"), p, names}, nil
}

func (e *engine) consumerList(r *api.Request) (any, *api.Error) {
	list, offset, err := e.listConsumers(r)
	if err != nil {
		return nil, err
	}
	part, p := api.PageOf(list, offset, api.ListLimit)
	infos := make([]service.ConsumerInfo, 0, len(part))
	describe := func() bool { // slow only if the consumers have thousands of pull requests
		for budget := e.meter.Step(); len(part) > 0 && !budget.Spent(); part = part[1:] {
			infos = append(infos, part[0].info())
		}
		return len(part) == 0
	}
	return e.streams[r.Names[0]].answerAfter(r, describe, func() (any, *api.Error) {
		return struct {
			api.Head
			api.Page
			Consumers []service.ConsumerInfo `json:"consumers"`
		}{api.NewHead("consumer_list"), p, infos}, nil
	})
}

// listConsumers returns all consumers for a list request, sorted by name, and the offset at which
// the answer must start.
func (e *engine) listConsumers(r *api.Request) (list []*streamConsumer, offset int, err *api.Error) {
	var request struct {
		Offset int `json:"offset"`
	}
	if err := r.Parse(&request); err != nil {
		return nil, 0, err
	}
	s, err := e.stream(r)
	if err != nil {
		return nil, 0, err
	}
	return s.consumers.listed(), request.Offset, nil
}

// pullNext handles a pull request.
func (e *engine) pullNext(r *api.Request) {
	if len(r.Reply) == 0 {
		return
	}
	s := e.streams[r.Names[0]]
	if s == nil {
		s = e.suspended[r.Names[0]] // the request waits until resume
	}
	if s != nil && len(r.Names) == 2 && s.consumers.byName[r.Names[1]] != nil {
		c := s.consumers.byName[r.Names[1]]
		if level, ok := wire.FindHeader(r.Header, headerAPILevel); ok && !api.HasLevel(string(level)) {
			e.out.Status(r.Reply, "412 Required Api Level", "")
			return
		}
		c.handlePullRequest(e.newEnv(s), r.Reply, r.Payload)
		if e.suspended[r.Names[0]] != s { // the timers of suspended consumers must stay stopped
			e.wake(c)
		}
		return
	}
	e.noResponders(r.Reply)
}
