package jetstream

//vigil:pure

import (
	"slices"

	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/tasks"
)

// durableCreate is consumerCreate for the subject that older clients use for durable consumers.
func (e *engine) durableCreate(r *api.Request) (any, *api.Error) {
	if request, err := r.ParseConsumer(); err == nil && request.Config.Durable == "" {
		return nil, api.Errorf(400, 10018, "consumer expected to be durable but a durable name was not set")
	}
	return e.consumerCreate(r)
}

// consumerCreate creates or updates a consumer.
func (e *engine) consumerCreate(r *api.Request) (any, *api.Error) {
	request, err := r.ParseConsumer()
	if err != nil {
		return nil, err
	}
	s, err := e.stream(r)
	if err != nil {
		return nil, err
	}
	if request.Config.IsForSourcing() {
		if err := s.checkIdentity(r.Header); err != nil {
			return nil, err
		}
		r.AnswerHeader = s.identityHeader()
	}
	config, err := s.completeConsumerConfig(&request)
	if err != nil {
		return nil, err
	}
	c := s.consumers.byName[config.Name]
	switch {
	case c != nil && request.Action == "create" && !c.config.Equal(&config):
		return nil, api.Errorf(400, 10148, "consumer already exists")
	case c == nil && request.Action == "update":
		return nil, api.Errorf(400, 10149, "consumer does not exist")
	}
	if err := s.checkNewConsumer(&config, c); err != nil {
		return nil, err
	}
	if c == nil {
		start := s.newStart(&config)
		s.then(start.step)
		s.then(tasks.Once(func() { c = e.startConsumer(config, start) }))
	} else if err := e.updateConsumer(c, config); err != nil {
		return nil, err
	} else if config.Sourcing { // the mirror or source starts again, and may have lost messages
		s.then(tasks.Once(func() { c.resetTo(c.ackFloor().stream + 1) }))
	}
	return s.answerLast(r, func() any { return api.ConsumerResponse{Head: api.NewHead(r.Kind), ConsumerInfo: c.info()} })
}

// completeConsumerConfig returns the checked configuration for a request, with a name and defaults.
func (s *stream) completeConsumerConfig(request *api.ConsumerRequest) (api.ConsumerConfig, *api.Error) {
	e, config := s.engine, request.Config
	s.adaptSourcing(&config)
	if old := s.consumers.byName[config.Name]; old != nil {
		config.PauseUntil = old.config.PauseUntil    // only consumerPause changes it
		if config.Sourcing && config.Durable != "" { // the consumer knows its position
			config.DeliverPolicy, config.OptStartSeq, config.OptStartTime = old.config.DeliverPolicy, old.config.OptStartSeq, old.config.OptStartTime
		}
	}
	if request.Pedantic {
		if err := config.CheckPedantic(s.config.ConsumerLimits, &e.limits); err != nil {
			return config, err
		}
	}
	config = config.WithDefaults(s.config.ConsumerLimits, &e.limits)
	if config.Name == "" {
		config.Name = e.randomName()
	}
	return config, config.Check(&s.config, &e.limits, e.meter)
}

// checkNewConsumer returns an error if the stream cannot have a consumer with that configuration.
// existing is the consumer to update, or nil for a new one.
func (s *stream) checkNewConsumer(config *api.ConsumerConfig, existing *streamConsumer) *api.Error {
	switch isNew := existing == nil; {
	case isNew && s.atConsumerLimit(config):
		return api.Errorf(400, 10026, "maximum consumers limit reached")
	case s.config.Retention != api.RetentionWorkQueue || config.IsForSourcing():
		return nil
	case isNew && config.AckPolicy != api.AckExplicit && config.AckPolicy != api.AckFlowControl:
		return api.Errorf(400, 10098, "workqueue stream requires explicit ack")
	case isNew && config.DeliverPolicy != api.DeliverAll:
		return api.Errorf(400, 10101, "consumer must be deliver all on workqueue stream")
	}
	return s.checkFiltersAreFree(config.Filter(), existing)
}

// atConsumerLimit reports whether the stream has the maximum number of consumers of that kind.
func (s *stream) atConsumerLimit(config *api.ConsumerConfig) bool {
	if config.IsForSourcing() {
		return s.consumers.forSourcing >= maxSourcingConsumers
	}
	limit := api.LowestLimit(s.config.MaxConsumers, s.engine.account.MaxConsumers)
	if limit == 0 {
		limit = s.engine.limits.MaxConsumers
	}
	return limit > 0 && len(s.consumers.byName)-s.consumers.forSourcing >= limit
}

// addConsumer adds a consumer to the stream, but not to the store. The consumer can be a new one,
// or one that is restored from the store.
func (s *stream) addConsumer(saved storedConsumer) *streamConsumer {
	c := &streamConsumer{consumer: *newConsumer(s.config.Name, saved.Config, s.clock.Now), created: saved.Created, refiltered: saved.Refiltered}
	s.serveConsumer(c)
	return c
}

// serveConsumer makes the stream deliver messages to a consumer, and handle its acks.
func (s *stream) serveConsumer(c *streamConsumer) {
	e := s.engine
	c.stream, c.lastActive = s, e.clock.Now
	c.keepExhausted = s.config.Retention != api.RetentionLimits
	c.replayEnd = s.stored.State().Last
	c.push.rate = newRateLimit(c.config.RateLimit, s.config.MaxMsgSize)
	c.timer = tasks.Timer{At: e.clock.Now, Run: func() int64 { return e.runConsumer(c) }, Owner: s.config.Name}
	s.consumers.add(c)
	e.subscribeAcks(c)
	e.scheduler.Add(&c.timer)
}

// startConsumer creates a new consumer, and stores it unless it is only in memory.
func (e *engine) startConsumer(config api.ConsumerConfig, p *consumerStart) *streamConsumer {
	c := p.stream.addConsumer(storedConsumer{storedConfig: storedConfig[api.ConsumerConfig]{config, e.clock.Date()}})
	p.apply(&c.consumer)
	if c.addToStore() {
		c.saveState()
	}
	c.count()
	e.adviseConsumer(c, "CREATED", "create")
	if config.PauseRemaining(e.clock.Wall()) > 0 {
		c.advisePause(e.newEnv(c.stream))
	}
	return c
}

// storesConsumer reports whether a consumer with that configuration is on disk.
func (s *stream) storesConsumer(config *api.ConsumerConfig) bool {
	return !config.MemoryStorage && !config.Direct && s.config.Storage == api.StorageFile
}

// addToStore stores the configuration of a new consumer. It returns false if the consumer is only in
// memory.
func (c *streamConsumer) addToStore() bool {
	if !c.stream.storesConsumer(&c.config) {
		return false
	}
	c.stored = c.stream.stored.PutConsumer(c.name, c.encodeConfig())
	c.attach()
	return true
}

// attach makes the store ask the consumer for its state from now on. It returns the stored data.
func (c *streamConsumer) attach() (state []byte, changes [][]byte) {
	state, changes = c.stored.Restore(c.state)
	c.stored.SaveInSteps(c.freeze)
	return state, changes
}

func (e *engine) updateConsumer(c *streamConsumer, config api.ConsumerConfig) *api.Error {
	if c.config.Equal(&config) {
		return nil
	}
	if err := config.CheckUpdate(&c.config); err != nil {
		return err
	}
	env, old := e.newEnv(c.stream), c.config
	if config.DeliverSubject != old.DeliverSubject && c.push.hasSubscriber(env, &c.consumer) {
		return api.Errorf(400, 10013, "consumer name already in use")
	}
	if slices.Equal(c.filter, config.Filter()) {
		c.configure(config)
	} else {
		needed := c.neededMessages()
		c.stream.consumers.refilter(c, config)
		c.count()
		c.stream.deleteUnneeded(needed)
	}
	c.saveConfig()
	c.moveDeadlines(env, &old)
	if config.DeliverSubject != old.DeliverSubject { // the unacked messages were sent to another subscriber
		c.push.restartFlowControl()
		c.redeliverIf(env, func(*delivery) bool { return true })
	}
	if config.RateLimit != old.RateLimit {
		c.push.rate = newRateLimit(config.RateLimit, c.stream.config.MaxMsgSize)
	}
	if config.PriorityPolicy != old.PriorityPolicy {
		c.pull.changePriorityPolicy()
	}
	e.wake(c)
	return nil
}

// saveConfig stores a changed configuration, unless the consumer is only in memory.
func (c *streamConsumer) saveConfig() {
	if c.stored != nil {
		c.stream.stored.PutConsumer(c.name, c.encodeConfig())
	}
}
