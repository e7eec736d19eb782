package jetstream

import (
	"cmp"
	"slices"
	"time"

	"vigil/broker/internal/service"
	"vigil/broker/jetstream/internal/api"
)

// reportTimeout limits how long ReportStreams waits for session.run. Usually run is ready within
// milliseconds, but a broken store can keep it busy.
const reportTimeout = 2 * time.Second

// ReportStreams implements [service.StreamReporter].
func (s *streamService) ReportStreams(q service.StreamQuery) *service.StreamReport {
	if s.broken.Load() {
		return nil
	}
	r := &report{query: q}
	for step := r.begin; step != nil; {
		called := s.call(step)
		if !called {
			return nil
		}
		step = nil
		if len(r.parts) > 0 {
			step = r.fill
		}
	}
	for _, account := range r.Accounts {
		slices.SortFunc(account.Streams, func(a, b service.StreamDetail) int { return cmp.Compare(a.Name, b.Name) })
	}
	return r.StreamReport
}

// call makes session.run call f. It returns false if the session is not ready in time.
func (s *streamService) call(f func(*session)) bool {
	done := make(chan struct{})
	timer := time.NewTimer(reportTimeout)
	defer timer.Stop()
	select {
	case s.calls <- func(sess *session) { f(sess); close(done) }:
		<-done
		return true
	case <-s.stop:
	case <-timer.C:
	}
	return false
}

// StreamDomain implements [service.StreamReporter].
func (s *streamService) StreamDomain() string { return s.cfg.Domain }

// report describes the streams of all accounts. With thousands of streams or consumers, it needs several steps.
type report struct {
	*service.StreamReport
	query service.StreamQuery
	// parts has a function for each stream and consumer that is not described yet.
	parts []func()
	// length is the minimum length of the selected streams in JSON. It is only counted if the query has a limit.
	length int64
}

// fill describes the next streams and consumers.
func (r *report) fill(s *session) {
	for _, c := range s.conns {
		c.engine.setTime(time.Now())
	}
	meter := s.shared.memory.Meter()
	for budget := meter.Step(); !budget.Spent() && len(r.parts) > 0; meter.Add(consumerWork) {
		part := r.parts[0]
		r.parts = r.parts[1:]
		part()
	}
}

// begin sets the totals, and does the first step.
func (r *report) begin(s *session) {
	q, cfg, limit := r.query, &s.service.cfg, s.shared.allUsage.limit
	r.StreamReport = &service.StreamReport{Total: len(s.conns), Limits: service.StreamLimits(cfg.Limits), Config: service.StreamsConfig{
		MaxMemory: limit.memory, MaxDisk: limit.disk, Dir: cfg.Dir, SyncAlways: true, Strict: true, Domain: cfg.Domain}}
	r.DiskFree, r.API.Level = -1, service.APILevel
	s.measureDisk(time.Now())
	if g := &s.service.diskGuard; s.shared.disk != nil && g.disk.Size > 0 {
		r.DiskFree = max(g.usable, 0)
		if g.full() { // new messages are refused
			r.DiskFree = 0
		}
	}
	engines := make([]*engine, len(s.conns))
	for i, c := range s.conns {
		engines[i] = c.engine
	}
	slices.SortFunc(engines, func(a, b *engine) int { return cmp.Compare(a.account.Name, b.account.Name) })
	index := 0 // of the account among the selected ones
	for _, e := range engines {
		info := e.info()
		r.Memory += info.Memory
		r.Disk += info.Storage
		r.ReservedMemory += info.ReservedMemory
		r.ReservedDisk += info.ReservedStorage
		r.API.Total += e.requests
		r.API.Errors += e.errors
		r.Streams += info.Streams
		r.Consumers += info.Consumers
		if info.Streams > 0 {
			r.AccountsInUse++
		}
		for _, st := range e.streams {
			state := st.stored.State()
			r.Messages += state.Messages
			r.Bytes += state.Bytes
		}
		selected := q.Accounts
		if q.Account != "" {
			selected = q.Account == e.accountName
		}
		if !selected {
			continue
		}
		if index >= q.Offset && len(r.Accounts) < q.Limit {
			r.addLength(e)
			if r.TooLong {
				r.Accounts, r.parts = nil, nil
				return
			}
			r.Accounts = append(r.Accounts, r.account(e, info))
		}
		index++
	}
	r.fill(s)
}

// The minimum lengths in JSON, without the strings and lists that clients choose, in bytes.
const (
	minStreamLength, minStreamConfigLength     = 200, 400
	minConsumerLength, minConsumerConfigLength = 280, 180
)

// addLength adds the streams of an account to length, and sets TooLong. It describes nothing, so a refusal is cheap.
func (r *report) addLength(e *engine) {
	q := &r.query
	if q.MaxLength == 0 || !q.Streams {
		return
	}
	leader := len(e.serverName)
	add := func(state, config int64) {
		r.length += state + int64(leader)
		if q.Config {
			r.length += config
		}
		r.TooLong = r.length > q.MaxLength
	}
	for name, s := range e.streams {
		add(int64(minStreamLength+len(name))+s.config.InfoLength(), minStreamConfigLength+s.usage.own.config.JSON)
		for _, c := range s.consumers.inOrder {
			if !q.Consumers || r.TooLong {
				break
			}
			if !c.Config.Direct {
				add(int64(minConsumerLength+len(name)+len(c.Name)), minConsumerConfigLength+c.memory.config.JSON)
			}
		}
		if r.TooLong {
			return
		}
	}
}

// account describes an account, and adds a part for each of its streams.
func (r *report) account(e *engine, info api.AccountInfo) service.AccountReport {
	// For an account, nats-server reports the limits as reserved. No limit is -1, converted to uint64.
	a := service.AccountReport{Name: e.accountName, ID: e.accountName, StreamUsage: service.StreamUsage{
		Memory: info.Memory, Disk: info.Storage, ReservedMemory: uint64(info.Limits.MaxMemory), ReservedDisk: uint64(info.Limits.MaxStorage)}}
	a.API.Total, a.API.Errors = e.requests, e.errors
	if !r.query.Streams || len(e.streams) == 0 {
		return a
	}
	a.Streams = make([]service.StreamDetail, 0, len(e.streams))
	for _, s := range e.streams {
		a.Streams = append(a.Streams, service.StreamDetail{})
		detail := &a.Streams[len(a.Streams)-1]
		r.parts = append(r.parts, func() { r.stream(s, detail) })
	}
	return a
}

// stream describes a stream, and adds a part for each of its consumers.
func (r *report) stream(s *stream, detail *service.StreamDetail) {
	info := s.info()
	*detail = service.StreamDetail{Name: s.config.Name, Created: s.created, State: info.State, Cluster: s.engine.cluster(), Mirror: info.Mirror, Sources: info.Sources}
	describe := (*streamConsumer).infoWithoutConfig
	if r.query.Config {
		detail.Config, describe = &info.Config, (*streamConsumer).info
	}
	for _, c := range s.consumers.inOrder {
		if r.query.Consumers && !c.Config.Direct {
			r.parts = append(r.parts, func() {
				info := describe(c)
				info.Cluster = detail.Cluster
				detail.Consumers = append(detail.Consumers, info)
			})
		}
	}
}
