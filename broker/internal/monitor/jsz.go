package monitor

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"vigil/broker/internal/service"
)

// jszAnswer is the answer to /jsz.
type jszAnswer struct {
	ID       string    `json:"server_id"`
	Now      time.Time `json:"now"`
	Disabled bool      `json:"disabled,omitempty"`
	*service.StreamReport
}

// jsz reports the streams and their consumers. Four options of nats-server's /jsz must be valid, and
// have no effect: three are for clusters, and direct-consumers needs data that the report does not have.
func (m *Monitor) jsz(q url.Values) (jszAnswer, error) {
	p := query{values: q}
	for _, name := range []string{"direct-consumers", "leader-only", "raft", "stream-leader-only"} {
		p.boolean(name)
	}
	o := service.StreamQuery{Account: q.Get("acc"), Accounts: p.boolean("accounts"), Streams: p.boolean("streams"),
		Consumers: p.boolean("consumers"), Config: p.boolean("config"), MaxLength: int64(m.space())}
	o.Offset, o.Limit = p.page()
	o.Streams = o.Streams || o.Consumers
	o.Accounts = o.Accounts || o.Streams
	if p.err != nil {
		return jszAnswer{}, p.err
	}
	report := m.source.Streams(o)
	if report != nil && report.TooLong {
		return jszAnswer{}, errTooLong
	}
	answer := jszAnswer{ID: m.server.ID, Now: now(), Disabled: report == nil, StreamReport: cmp.Or(report, new(service.StreamReport))}
	return answer, nil
}

// accountStreams returns the answer to AccountStreamsRequest: the part of /jsz about one account.
func (m *Monitor) accountStreams(q url.Values) (*service.AccountReport, error) {
	name := q.Get("acc")
	q.Del("offset")
	answer, err := m.jsz(q)
	switch {
	case err != nil:
		return nil, err
	case answer.Disabled:
		return nil, errors.New("jetstream not enabled")
	case name != "" && len(answer.Accounts) > 0:
		return &answer.Accounts[0], nil
	case slices.ContainsFunc(m.accounts(true), func(a *Account) bool { return a.Account == name }):
		return nil, fmt.Errorf("account %q not jetstream enabled", name)
	}
	return nil, fmt.Errorf("account %q not found", name)
}

// jetStreamVarz describes the streams in the answers to /varz and STATSZ. It is empty without streams.
type jetStreamVarz struct {
	Config *service.StreamsConfig `json:"config,omitempty"`
	Stats  *service.StreamUsage   `json:"stats,omitempty"`
	Limits *service.StreamLimits  `json:"limits,omitempty"`
}

func (m *Monitor) jetStream() (v jetStreamVarz) {
	if r := m.source.Streams(service.StreamQuery{}); r != nil {
		v.Config, v.Stats, v.Limits = &r.Config, &r.StreamUsage, &r.Limits
	}
	return v
}
