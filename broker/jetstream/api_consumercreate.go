package jetstream

import (
	"slices"
	"strings"
	"time"

	"vigil/internal/subject"
)

// parseConsumerConfig parses a request to create or update a consumer. The request's subject ends
// with <stream>, <stream>.<consumer> or <stream>.<consumer>.<filter>. action is "update" if the
// consumer must exist, and "create" if there must be no consumer with the same name and another
// configuration. It is "" if the request can create or update the consumer.
func (r *apiRequest) parseConsumerConfig(streamLimits consumerLimits, limits *Limits) (config consumerConfig, action string, err *apiError) {
	var request struct {
		Stream string          `json:"stream_name"`
		Config *consumerConfig `json:"config"`
		Action string          `json:"action"`
		// With Pedantic, the client wants an error instead of defaults.
		Pedantic bool `json:"pedantic"`
	}
	if err := r.parse(&request); err != nil {
		return config, "", err
	}
	switch {
	case request.Stream != r.names[0]:
		return config, "", errNameMismatch
	case request.Pedantic:
		return config, "", errConsumerCreate("pedantic is not supported")
	case request.Config != nil && request.Config.Replicas > 1:
		return config, "", errReplicas
	case request.Config == nil:
		return config, "", apiErrorf(400, 10078, "consumer config required")
	}
	config = *request.Config
	if len(r.names) > 1 {
		if config.Durable != "" && config.Durable != r.names[1] {
			return config, "", apiErrorf(400, 10017, "consumer name in subject does not match durable name in request")
		}
		config.Name = r.names[1]
	} else if config.Durable != "" {
		return config, "", apiErrorf(400, 10020, "consumer expected to be ephemeral but a durable name was set in request")
	}
	if len(r.names) > 2 {
		switch subjectFilter := strings.Join(r.names[2:], "."); {
		case len(config.FilterSubjects) > 0:
			return config, "", apiErrorf(400, 10137, "consumer with multiple subject filters cannot use subject based API")
		case config.FilterSubject != subjectFilter:
			return config, "", apiErrorf(400, 10131, "Consumer create request did not match filtered subject from create subject")
		}
	}
	return config.withDefaults(streamLimits, limits), request.Action, nil
}

func (e *engine) consumerCreate(r *apiRequest) (any, *apiError) {
	var streamLimits consumerLimits
	s, streamErr := e.stream(r) // checked later: an error in the configuration is reported first
	if s != nil {
		streamLimits = s.config.ConsumerLimits
	}
	config, action, err := r.parseConsumerConfig(streamLimits, &e.limits)
	if err == nil {
		err = streamErr
	}
	if err != nil {
		return nil, err
	}
	if config.Name == "" {
		config.Name = e.randomName()
	}
	if err := config.check(&s.config, &e.limits); err != nil {
		return nil, err
	}
	c := s.consumers.byName[config.Name]
	switch {
	case c != nil && action == "create" && !c.config.equal(&config):
		return nil, apiErrorf(400, 10148, "consumer already exists")
	case c == nil && action == "update":
		return nil, apiErrorf(400, 10149, "consumer does not exist")
	}
	if err := s.checkNewConsumer(&config, c); err != nil {
		return nil, err
	}
	count := func() bool { return s.prepareStart(&config) }
	if c != nil {
		count = func() bool {
			return slices.Equal(c.filter, config.filter()) || s.stored.PrepareCount(c.nextSeq, config.filter(), countStep)
		}
	}
	if !count() { // other requests run between the steps, so this one is checked again after them
		return s.answerLater(r, count, func() (any, *apiError) { return e.consumerCreate(r) })
	}
	if c == nil {
		c = e.makeConsumer(s, config)
		e.adviseConsumer(c, "CREATED", "create")
		return consumerResponse{newHead("consumer_create"), c.info()}, nil
	}
	if err := e.updateConsumer(c, config); err != nil {
		return nil, err
	}
	return s.answerAfterSweep(r, func() any { return consumerResponse{newHead("consumer_create"), c.info()} })
}

// checkNewConsumer returns an error if the stream cannot have a consumer with that configuration.
// existing is the consumer to update, or nil for a new one.
func (s *stream) checkNewConsumer(config *consumerConfig, existing *streamConsumer) *apiError {
	if config.DeliverSubject != "" && slices.ContainsFunc(s.config.Subjects, func(own string) bool { return subject.Overlap(own, config.DeliverSubject) }) {
		return apiErrorf(400, 10081, "consumer deliver subject forms a cycle")
	}
	if existing == nil && s.atConsumerLimit() {
		return apiErrorf(400, 10026, "maximum consumers limit reached")
	}
	if s.config.Retention != retentionWorkQueue {
		return nil
	}
	if config.AckPolicy != ackExplicit {
		return apiErrorf(400, 10098, "workqueue stream requires explicit ack")
	}
	if config.DeliverPolicy != deliverAll {
		return apiErrorf(400, 10101, "consumer must be deliver all on workqueue stream")
	}
	for _, other := range s.consumers.byName {
		if other == existing {
			continue
		}
		if len(config.filter()) == 0 {
			return apiErrorf(400, 10099, "multiple non-filtered consumers not allowed on workqueue stream")
		}
		for _, f := range config.filter() {
			if len(other.filter) == 0 || slices.ContainsFunc(other.filter, func(o string) bool { return subject.Overlap(o, f) }) {
				return apiErrorf(400, 10100, "filtered consumer not unique on workqueue stream")
			}
		}
	}
	return nil
}

// atConsumerLimit reports whether the stream has the maximum number of consumers.
func (s *stream) atConsumerLimit() bool {
	limit := lowestLimit(s.config.MaxConsumers, s.engine.account.MaxConsumers)
	if limit == 0 {
		limit = s.engine.limits.MaxConsumers
	}
	return limit > 0 && len(s.consumers.byName) >= limit
}

// addConsumer adds a consumer to the stream, but not to the store. The consumer can be a new one,
// or one that is restored from the store.
func (s *stream) addConsumer(config consumerConfig, created time.Time) *streamConsumer {
	e := s.engine
	c := &streamConsumer{consumer: *newConsumer(s.config.Name, config, e.now), stream: s, created: created}
	c.keepExhausted = s.config.Retention != retentionLimits
	c.timer = timer{at: e.now, run: func() int64 { return e.runConsumer(c) }}
	s.consumers.add(c)
	e.timers.add(&c.timer)
	return c
}

// makeConsumer creates a new consumer, and stores it unless it is only in memory.
func (e *engine) makeConsumer(s *stream, config consumerConfig) *streamConsumer {
	c := s.addConsumer(config, unixTime(e.wallTime(e.now)))
	s.setStart(&c.consumer)
	if !config.MemoryStorage && s.config.Storage == storageFile {
		c.stored = s.stored.PutConsumer(config.Name, storedConfig[consumerConfig]{config, c.created}.encode())
		c.stored.Restore(c.state) // from now on, the store calls c.state to save the consumer
		c.recordChange(changePosition, c.nextSeq, 0, c.delivered.stream)
		c.recordChange(changeSelected, append([]uint64{uint64(len(c.selected))}, c.selected...)...)
		e.saveChanges(c)
	}
	return c
}

func (e *engine) updateConsumer(c *streamConsumer, config consumerConfig) *apiError {
	if c.config.equal(&config) {
		return nil
	}
	if err := config.checkUpdate(&c.config); err != nil {
		return err
	}
	if config.DeliverSubject != c.config.DeliverSubject && c.push.hasSubscriber(e.newEnv(c.stream), &c.consumer) {
		return apiErrorf(400, 10013, "consumer name already in use")
	}
	if slices.Equal(c.filter, config.filter()) {
		c.configure(config)
	} else {
		c.stream.consumers.refilter(c, config)
		c.pending = c.stream.countPending(&c.consumer)
		c.stream.deleteUnneeded()
	}
	if c.stored != nil {
		c.stream.stored.PutConsumer(config.Name, storedConfig[consumerConfig]{config, c.created}.encode())
	}
	e.wake(c)
	return nil
}
