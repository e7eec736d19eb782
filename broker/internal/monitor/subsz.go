package monitor

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"time"

	"vigil/internal/protocol/subject"
)

// Subsz is the answer to /subsz, with nats-server's fields. The fields about nats-server's cache
// for subjects are 0. In this broker, each publisher has its own cache, whose hits are not counted.
type Subsz struct {
	ID           string    `json:"server_id"`
	Now          time.Time `json:"now"`
	NumSubs      uint32    `json:"num_subscriptions"`
	NumCache     uint32    `json:"num_cache"`
	NumInserts   uint64    `json:"num_inserts"`
	NumRemoves   uint64    `json:"num_removes"`
	NumMatches   uint64    `json:"num_matches"`
	CacheHitRate float64   `json:"cache_hit_rate"`
	MaxFanout    uint32    `json:"max_fanout"`
	AvgFanout    float64   `json:"avg_fanout"`
	Total        int       `json:"total"`
	Offset       int       `json:"offset"`
	Limit        int       `json:"limit"`
	Subs         []Sub     `json:"subscriptions_list,omitempty"`
}

// subszOptions are the query parameters of /subsz.
type subszOptions struct {
	subs          bool   // list the subscriptions
	test          string // list only those that match this subject; "" for all
	account       string // "" for all
	offset, limit int
}

func parseSubsz(q url.Values) (o subszOptions, err error) {
	p := query{values: q}
	o.subs = p.boolean("subs")
	o.offset, o.limit = p.page()
	o.test = q.Get("test")
	o.account = q.Get("acc")
	if o.test != "" && !subject.ValidPublish([]byte(o.test)) {
		p.fail(fmt.Errorf("invalid test subject, must be valid publish subject: %s", o.test))
	}
	return o, p.err
}

// Subsz returns the number of subscriptions, and a list of them if the query asks for it.
func (m *Monitor) Subsz(q url.Values) (*Subsz, error) {
	o, err := parseSubsz(q)
	if err != nil {
		return nil, err
	}
	answer := &Subsz{ID: m.server.ID, Now: now(), Offset: o.offset, Limit: o.limit}
	for _, a := range m.source.Accounts() {
		if o.account == "" || a.Account == o.account {
			answer.NumSubs += a.NumSubs
			answer.NumInserts += a.Inserts
			answer.NumRemoves += a.Removes
			answer.NumMatches += a.Lookups
		}
	}
	switch {
	case !o.subs:
	case o.test != "":
		answer.Subs, answer.Total = m.source.Match(o.account, o.test, o.offset, o.limit)
	default:
		answer.Subs, answer.Total = m.pageOfSubs(o)
	}
	space := m.space()
	answer.Subs = space.fit(answer.Subs)
	return answer, nil
}

// pageOfSubs returns the part of the subscriptions that offset and limit in o select, and the total
// number of subscriptions. They are sorted by client, then by SID. pageOfSubs skips clients without
// subscriptions in this part, because it takes time to read the subscriptions of a client.
func (m *Monitor) pageOfSubs(o subszOptions) (page []Sub, total int) {
	conns := m.source.Conns(o.account, true, false)
	slices.SortFunc(conns, func(x, y *Conn) int { return cmp.Compare(x.CID, y.CID) })
	for _, c := range conns {
		n := int(c.NumSubs)
		// total is the index of the client's first subscription in the list of all subscriptions.
		if n > 0 && o.offset < total+n && len(page) < o.limit {
			skipped := max(o.offset-total, 0)
			subs := c.ListSubs(skipped, o.limit-len(page))
			n = max(n, skipped+len(subs)) // the client may have more subscriptions by now
			for i := range subs {
				subs[i].Account = c.Auth.Account
			}
			page = append(page, subs...)
		}
		total += n
	}
	return page, total
}
