package jetstream

//vigil:pure

import (
	"bytes"
	"cmp"
	"math"
	"slices"
	"strings"

	"vigil/broker/internal/service"
	"vigil/broker/internal/store"
)

// cluster returns the field "cluster" for answers about streams and consumers. It names this broker
// as their leader. cluster returns nil if the broker has no name.
func (e *engine) cluster() *service.Cluster {
	if e.serverName == "" {
		return nil
	}
	return &service.Cluster{Leader: e.serverName}
}

// info returns the stream's configuration and state for the API.
func (s *stream) info() streamInfo {
	state := s.stored.State()
	info := streamInfo{Config: s.config.withLevels(), Created: s.created, Domain: s.engine.domain, Cluster: s.engine.cluster(), Now: unixTime(s.engine.wallTime(s.engine.now)), State: service.StreamState{
		Messages: state.Messages, Bytes: state.Bytes,
		FirstSeq: state.First, FirstTime: unixTime(state.FirstTime),
		LastSeq: state.Last, LastTime: unixTime(state.LastTime),
		NumSubjects: state.Subjects, Consumers: s.consumers.numListed(),
		NumDeleted: numDeleted(state),
	}}
	info.sourcesInfo = s.sourcesInfo()
	if state.Last == 0 {
		info.State.FirstSeq = 0 // the stream never had a message
	}
	return info
}

// numDeleted returns the number of sequences between the first and the last one that have no message.
func numDeleted(state store.State) uint64 { return state.Last + 1 - state.First - state.Messages }

// checkedConfig returns the configuration of a request with all defaults, or its first error.
func (e *engine) checkedConfig(request *streamRequest) (streamConfig, *apiError) {
	config := request.withDefaults(&e.limits)
	if request.Pedantic {
		if err := request.checkPedantic(&config, &e.limits); err != nil {
			return config, err
		}
	}
	err := cmp.Or(config.check(&e.limits), e.checkSources(&config), e.account.checkMaxBytes(&config), config.checkReplicas())
	return config, err
}

// storeFor returns the store for a stream. It returns nil if there is no directory for streams on disk.
func (e *engine) storeFor(config *streamConfig) *store.Store {
	if config.Storage == storageMemory {
		return e.memory
	}
	return e.disk
}

// checkNewStream returns an error if the account cannot have another stream with that configuration.
func (e *engine) checkNewStream(config *streamConfig) *apiError {
	if err := e.checkSubjectsAreFree(config); err != nil {
		return err
	}
	if e.storeFor(config) == nil {
		return errStorage
	}
	if limit := e.account.MaxStreams; limit > 0 && len(e.streams) >= limit {
		return apiErrorf(400, 10027, "maximum number of streams reached")
	}
	return e.checkReservation(config)
}

// checkConsumerLimits returns an error if consumers exceed limits that an update has changed.
func (s *stream) checkConsumerLimits(limits consumerLimits) *apiError {
	if limits == s.config.ConsumerLimits {
		return nil
	}
	var names []string
	for _, c := range s.consumers.inOrder {
		if exceeds(c.config.InactiveThreshold, limits.InactiveThreshold) || exceeds(c.config.MaxAckPending, limits.MaxAckPending) {
			names = append(names, c.name)
		}
	}
	if len(names) > 0 {
		return apiErrorf(500, 10069, "change to limits violates consumers: %s", strings.Join(names, ", "))
	}
	return nil
}

func (e *engine) streamCreate(r *apiRequest) (any, *apiError) {
	request, err := r.parseStreamRequest()
	switch {
	case err != nil:
		return nil, err
	case strings.ContainsAny(request.Name, `\/`):
		return nil, apiErrorf(400, 10128, "Stream name can not contain path separators")
	case request.Sealed:
		return nil, errStreamConfig("stream configuration for create can not be sealed")
	case request.MirrorDirect && request.Mirror == nil:
		return nil, errStreamConfig("stream has no mirror but does have mirror direct")
	}
	config, err := e.checkedConfig(&request)
	if err != nil {
		return nil, err
	}
	if s := e.streams[config.Name]; s != nil {
		if !s.config.equal(&config) {
			return nil, apiErrorf(400, 10058, "stream name already in use with a different configuration")
		}
		return streamResponse{newHead("stream_create"), s.info(), true}, nil
	}
	if e.isBeingRestored(config.Name) {
		return nil, apiErrorf(400, 10058, "stream name already in use by a restore")
	}
	if err := e.checkNewStream(&config); err != nil {
		return nil, err
	}
	created := unixTime(e.wallTime(e.now))
	stored := e.storeFor(&config).Create(e.account.storedName(config.Name), config.storeLimits(), storedConfig[streamConfig]{config, created}.encode())
	if config.FirstSeq > 1 {
		stored.Skip(config.FirstSeq - 1)
	}
	s := e.addStream(config, created, stored)
	if config.Compression != "none" && e.warn != nil {
		e.warn("compression is not supported: messages of the stream are stored uncompressed", "stream", config.Name)
	}
	e.adviseStream(s, "CREATED", "create")
	return streamResponse{newHead("stream_create"), s.info(), true}, nil
}

func (e *engine) streamUpdate(r *apiRequest) (any, *apiError) {
	request, err := r.parseStreamRequest()
	if err != nil {
		return nil, err
	}
	config, err := e.checkedConfig(&request)
	if err != nil && err != errReplicas { // nats-server reports a missing stream before the replicas
		return nil, err
	}
	s, errStream := e.stream(r)
	if err := cmp.Or(errStream, err); err != nil {
		return nil, err
	}
	if err := cmp.Or(config.checkUpdate(&s.config), config.checkMirrorUpdate(&s.config.sourcesConfig), s.checkConsumerLimits(config.ConsumerLimits),
		e.checkSubjectsAreFree(&config), e.checkReservation(&config)); err != nil {
		return nil, err
	}
	s.update(config)
	return s.answerLast(r, func() any { return streamResponse{responseHead: newHead("stream_update"), streamInfo: s.info()} })
}

func (e *engine) streamDelete(r *apiRequest) (any, *apiError) {
	s, err := e.stream(r)
	if err != nil {
		return nil, err
	}
	disk := e.disk
	r.reply = bytes.Clone(r.reply) // it is in a read buffer
	e.removeStream(s)
	s.queue.then(task{step: once(func() {
		if s.config.Storage == storageFile && (e.disk != disk || e.suspended != nil) { // the store has failed, so the stream may be back
			err = errUnavailable
		}
		e.answer(r, success{newHead("stream_delete"), true}, err)
	})})
	return answersLater, nil
}

func (e *engine) streamPurge(r *apiRequest) (any, *apiError) {
	var request struct {
		Filter string `json:"filter"`
		Seq    uint64 `json:"seq"`
		Keep   uint64 `json:"keep"`
	}
	if err := r.parse(&request); err != nil {
		return nil, err
	}
	if request.Seq > 0 && request.Keep > 0 {
		return nil, errBadRequest
	}
	s, err := e.stream(r)
	switch {
	case err != nil:
		return nil, err
	case s.config.Sealed:
		return nil, errSealed
	case s.config.DenyPurge:
		return nil, apiErrorf(500, 10110, "stream purge not permitted")
	}
	scope := purgeScope{end: cmp.Or(request.Seq, math.MaxUint64), keep: request.Keep}
	if request.Filter != "" && request.Filter != ">" {
		scope.pattern = request.Filter
	} else if request.Seq > 0 {
		scope.skipTo = request.Seq - 1 // so that the next message has at least the sequence request.Seq
	}
	p := s.newPurge(scope)
	s.queue.then(p.task())
	return s.answerLast(r, func() any {
		return struct {
			success
			Purged uint64 `json:"purged"`
		}{success{newHead("stream_purge"), true}, p.purged}
	})
}

// listStreams returns the streams for a list request, sorted by name, and the offset at which the
// answer must start. If the request has a subject, it returns only the streams that store messages
// with it.
func (e *engine) listStreams(r *apiRequest) (list []*stream, offset int, err *apiError) {
	var request struct {
		Offset  int    `json:"offset"`
		Subject string `json:"subject"`
	}
	if err := r.parse(&request); err != nil {
		return nil, 0, err
	}
	if request.Subject == "" {
		list = sorted(e.streams)
	} else {
		list = slices.DeleteFunc(e.streamsOverlapping(request.Subject), (*stream).isUnreadable)
	}
	e.meter.Add(2 * len(list)) // for sorting
	return list, request.Offset, nil
}

func (e *engine) streamNames(r *apiRequest) (any, *apiError) {
	list, offset, err := e.listStreams(r)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, s := range list {
		names = append(names, s.config.Name)
	}
	part, p := pageOf(names, offset, namesLimit)
	return struct {
		responseHead
		page
		Streams []string `json:"streams"`
	}{newHead("stream_names"), p, part}, nil
}

func (e *engine) streamList(r *apiRequest) (any, *apiError) {
	list, offset, err := e.listStreams(r)
	if err != nil {
		return nil, err
	}
	part, p := pageOf(list, offset, listLimit)
	infos := make([]streamInfo, len(part))
	for i, s := range part {
		infos[i] = s.info()
	}
	return struct {
		responseHead
		page
		Streams []streamInfo `json:"streams"`
	}{newHead("stream_list"), p, infos}, nil
}
