package jetstream

import (
	"slices"
	"strings"
	"time"

	"vigil/broker/internal/service"
	"vigil/internal/subject"
)

var consumerHandlers = []apiHandler{
	{"CONSUMER.CREATE.", 1, "consumer_create", (*engine).consumerCreate},
	{"CONSUMER.DURABLE.CREATE.", 2, "consumer_create", (*engine).consumerCreate},
	{"CONSUMER.INFO.", 2, "consumer_info", (*engine).consumerInfo},
	{"CONSUMER.DELETE.", 2, "consumer_delete", (*engine).consumerDelete},
	{"CONSUMER.NAMES.", 1, "consumer_names", (*engine).consumerNames},
	{"CONSUMER.LIST.", 1, "consumer_list", (*engine).consumerList},
}

type (
	consumerInfo = service.ConsumerInfo
	sequenceInfo = service.SequenceInfo
)

type consumerResponse struct {
	responseHead
	consumerInfo
}

// info returns the consumer's configuration and state for the API.
func (c *streamConsumer) info() consumerInfo {
	e := c.stream.engine
	env := e.newEnv(c.stream)
	c.pull.removeUnsubscribed(env)
	floor := c.ackFloor()
	return consumerInfo{
		Stream: c.stream.config.Name, Name: c.name, Created: c.created, Config: &c.config,
		Delivered:  sequenceInfo{Consumer: c.delivered.consumer, Stream: c.delivered.stream, Last: timeOrNil(e.wallTime(c.deliveredAt))},
		AckFloor:   sequenceInfo{Consumer: floor.consumer, Stream: floor.stream, Last: timeOrNil(e.wallTime(c.ackedAt))},
		AckPending: len(c.unacked.bySeq), Redelivered: c.redelivered(), WaitingPulls: len(c.pull.requests), Pending: c.pending,
		PushBound: c.config.DeliverSubject != "" && c.push.hasSubscriber(env, &c.consumer), Now: unixTime(e.wallTime(e.now)), Cluster: e.cluster(),
	}
}

func timeOrNil(ns int64) *time.Time {
	if ns == 0 {
		return nil
	}
	return new(unixTime(ns))
}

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

// countStep is the number of chunks that one call of [store.Stream.PrepareCount] may read. That is
// about 512 KiB, and takes about a millisecond.
const countStep = 16

// prepareStart counts a part of the messages that a new consumer will deliver. It returns true when
// the count is complete; until then, call it again. Only a consumer that begins in the middle of a
// stream needs this count.
func (s *stream) prepareStart(config *consumerConfig) bool {
	switch config.DeliverPolicy {
	case deliverFromSeq:
		return s.stored.PrepareCount(config.OptStartSeq, config.filter(), countStep)
	case deliverFromTime:
		return s.stored.PrepareCount(s.stored.SeqAt(nanoseconds(*config.OptStartTime)), config.filter(), countStep)
	}
	return true
}

// setStart sets the first message that a new consumer delivers, according to its deliver policy.
func (s *stream) setStart(c *consumer) {
	state := s.stored.State()
	policy := c.config.DeliverPolicy
	if policy == deliverLastPerSubject && s.config.MaxMsgsPerSubject == 1 {
		policy = deliverAll // every message is the last one of its subject
	}
	var start uint64
	switch policy {
	case deliverNew:
		start = state.Last + 1
	case deliverFromSeq:
		start = c.config.OptStartSeq
	case deliverFromTime:
		start = s.stored.SeqAt(nanoseconds(*c.config.OptStartTime))
	case deliverLast, deliverLastPerSubject:
		start = s.startAtLast(c, policy == deliverLastPerSubject)
	}
	start = max(start, state.First)
	c.nextSeq = start
	if len(c.selected) > 0 { // after the selected messages, only new ones are delivered
		c.nextSeq = state.Last + 1
	}
	c.delivered.stream = start - 1
	c.pending = s.countPending(c)
}

// startAtLast returns the first sequence for a consumer with the deliver policy last. perSubject is
// set for the policy last_per_subject. startAtLast then also adds the last message of each subject
// to c.selected.
func (s *stream) startAtLast(c *consumer, perSubject bool) (start uint64) {
	for _, info := range s.stored.Subjects(c.filter) {
		start = max(start, info.Last)
		if perSubject {
			c.selected = append(c.selected, info.Last)
		}
	}
	slices.Sort(c.selected)
	switch {
	case len(c.selected) > 0:
		return c.selected[0]
	case perSubject || len(c.filter) == 0: // at the end of the stream
		return s.stored.State().Last
	}
	return start
}

// countPending counts the messages that match a consumer's filter and were never delivered.
func (s *stream) countPending(c *consumer) uint64 {
	return uint64(len(c.selected)) + s.stored.Count(c.nextSeq, c.filter)
}

// countPendingInSteps sets c.pending. If it must read much of the stream, it counts in steps, with
// other work of the engine in between. c.pending is too low until the last step.
func (e *engine) countPendingInSteps(c *streamConsumer) {
	s := c.stream
	count := func() bool {
		if s.consumers.byName[c.name] != c { // the consumer was removed
			return true
		}
		if !s.stored.PrepareCount(c.nextSeq, c.filter, countStep) {
			return false
		}
		c.pending = s.countPending(&c.consumer)
		return true
	}
	if !count() {
		e.queueJob(job{stream: s, step: count})
	}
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

// consumer returns the consumer that the request's subject names.
func (e *engine) consumer(r *apiRequest) (*streamConsumer, *apiError) {
	s, err := e.stream(r)
	if err != nil {
		return nil, err
	}
	if c := s.consumers.byName[r.names[1]]; c != nil && len(r.names) == 2 {
		return c, nil
	}
	return nil, errNoConsumer
}

func (e *engine) consumerInfo(r *apiRequest) (any, *apiError) {
	c, err := e.consumer(r)
	if err != nil {
		return nil, err
	}
	return consumerResponse{newHead("consumer_info"), c.info()}, nil
}

func (e *engine) consumerDelete(r *apiRequest) (any, *apiError) {
	c, err := e.consumer(r)
	if err != nil {
		return nil, err
	}
	e.removeConsumer(c, "409 Consumer Deleted")
	return c.stream.answerAfterSweep(r, func() any { return success{newHead("consumer_delete"), true} })
}

// removeConsumer removes a consumer and ends its pull requests with a status.
func (e *engine) removeConsumer(c *streamConsumer, status string) {
	c.pull.endRequests(e.newEnv(c.stream), status)
	e.timers.remove(&c.timer)
	c.stream.consumers.remove(c)
	if c.stored != nil {
		c.stream.stored.RemoveConsumer(c.name)
	}
	c.stream.deleteUnneeded()
	e.adviseConsumer(c, "DELETED", "delete")
}

func (e *engine) consumerNames(r *apiRequest) (any, *apiError) {
	list, offset, err := e.listConsumers(r)
	if err != nil {
		return nil, err
	}
	names := []string{}
	for _, c := range list {
		names = append(names, c.name)
	}
	part, p := pageOf(names, offset, namesLimit)
	return struct {
		responseHead
		page
		Consumers []string `json:"consumers"`
	}{newHead("consumer_names"), p, part}, nil
}

func (e *engine) consumerList(r *apiRequest) (any, *apiError) {
	list, offset, err := e.listConsumers(r)
	if err != nil {
		return nil, err
	}
	part, p := pageOf(list, offset, listLimit)
	infos := make([]consumerInfo, len(part))
	for i, c := range part {
		infos[i] = c.info()
	}
	return struct {
		responseHead
		page
		Consumers []consumerInfo `json:"consumers"`
	}{newHead("consumer_list"), p, infos}, nil
}

// listConsumers returns all consumers for a list request, sorted by name, and the offset at which
// the answer must start.
func (e *engine) listConsumers(r *apiRequest) (list []*streamConsumer, offset int, err *apiError) {
	var request struct {
		Offset int `json:"offset"`
	}
	if err := r.parse(&request); err != nil {
		return nil, 0, err
	}
	s, err := e.stream(r)
	if err != nil {
		return nil, 0, err
	}
	return sorted(s.consumers.byName), request.Offset, nil
}

// pullNext handles a pull request.
func (e *engine) pullNext(r *apiRequest) {
	if len(r.reply) == 0 {
		return
	}
	s := e.streams[r.names[0]]
	if s == nil {
		s = e.suspended[r.names[0]] // the request waits until resume
	}
	if s != nil && len(r.names) == 2 && s.consumers.byName[r.names[1]] != nil {
		c := s.consumers.byName[r.names[1]]
		c.handlePullRequest(e.newEnv(s), r.reply, r.payload)
		if e.suspended[r.names[0]] != s { // the timers of suspended consumers must stay stopped
			e.wake(c)
		}
		return
	}
	e.noResponders(r.reply)
}
