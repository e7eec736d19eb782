package jetstream

import (
	"cmp"
	"slices"
	"time"

	"vigil/broker/internal/service"
)

// reportRequest asks session.run for a report.
type reportRequest struct {
	query  service.StreamQuery
	answer chan<- *service.StreamReport
}

// reportTimeout limits how long ReportStreams waits for session.run. Usually run is ready within
// milliseconds, but a broken store can keep it busy.
const reportTimeout = 2 * time.Second

// ReportStreams implements [service.StreamReporter].
func (s *streamService) ReportStreams(q service.StreamQuery) *service.StreamReport {
	if s.broken.Load() {
		return nil
	}
	answer := make(chan *service.StreamReport, 1)
	timer := time.NewTimer(reportTimeout)
	defer timer.Stop()
	select {
	case s.reports <- reportRequest{q, answer}:
		return <-answer
	case <-s.stop:
	case <-timer.C:
	}
	return nil
}

// StreamDomain implements [service.StreamReporter].
func (s *streamService) StreamDomain() string { return s.cfg.Domain }

// report describes the streams of all accounts.
func (s *session) report(q service.StreamQuery) *service.StreamReport {
	cfg, limit := &s.service.cfg, s.shared.usageLimit
	r := &service.StreamReport{Total: len(s.conns), Limits: service.StreamLimits(cfg.Limits), Config: service.StreamsConfig{
		MaxMemory: limit.memory, MaxDisk: limit.disk, Dir: cfg.Dir, SyncAlways: true, Strict: true, Domain: cfg.Domain}}
	r.DiskFree, r.API.Level = -1, service.APILevel
	s.measureDisk(time.Now())
	if g := &s.service.diskGuard; s.shared.disk != nil && g.disk.Size > 0 {
		if r.DiskFree = max(g.usable, 0); g.full() { // new messages are refused
			r.DiskFree = 0
		}
	}
	engines := make([]*engine, len(s.conns))
	for i, c := range s.conns {
		engines[i] = c.engine
		c.engine.setTime(time.Now())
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
			selected = q.Account == e.account.Name
		}
		if !selected {
			continue
		}
		if index >= q.Offset && len(r.Accounts) < q.Limit {
			r.Accounts = append(r.Accounts, e.report(q, info))
		}
		index++
	}
	return r
}

// report describes the streams of the account.
func (e *engine) report(q service.StreamQuery, info accountInfo) service.AccountReport {
	// For an account, nats-server reports the limits as reserved. No limit is -1, converted to uint64.
	r := service.AccountReport{Name: e.account.Name, ID: e.account.Name, StreamUsage: service.StreamUsage{
		Memory: info.Memory, Disk: info.Storage, ReservedMemory: uint64(info.Limits.MaxMemory), ReservedDisk: uint64(info.Limits.MaxStorage)}}
	r.API.Total, r.API.Errors = e.requests, e.errors
	if !q.Streams {
		return r
	}
	for _, s := range sorted(e.streams) {
		stream := s.info()
		detail := service.StreamDetail{Name: s.config.Name, Created: s.created, State: stream.State, Cluster: e.cluster(), Mirror: stream.Mirror, Sources: stream.Sources}
		if q.Config {
			detail.Config = &stream.Config
		}
		if q.Consumers {
			for _, c := range s.consumers.listed() {
				consumer := c.info()
				if !q.Config {
					consumer.Config = nil
				}
				detail.Consumers = append(detail.Consumers, consumer)
			}
		}
		r.Streams = append(r.Streams, detail)
	}
	return r
}
