package monitor

//lint:file-ignore ST1005 errors have the texts of nats-server

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
)

// Connz is the answer to /connz, with nats-server's fields.
type Connz struct {
	ID       string    `json:"server_id"`
	Now      time.Time `json:"now"`
	NumConns int       `json:"num_connections"`
	Total    int       `json:"total"`
	Offset   int       `json:"offset"`
	Limit    int       `json:"limit"`
	Conns    []*Conn   `json:"connections"`
}

// connzOptions are the query parameters of /connz.
type connzOptions struct {
	sort          string
	subs          bool // list the subjects of each client's subscriptions
	detail        bool // list the subscriptions with all fields
	offset, limit int
	cid           uint64 // only the client with this ID; 0 for all
	open, closed  bool   // list open connections, closed ones, or both
	account       string // "" for all
	auth          bool   // show users and accounts
	user          string // only clients with this user name
	mqtt          bool   // only MQTT clients: the list is empty, because the broker has none
}

const (
	// defaultListed is the default number of connections or subscriptions in an answer, the same as
	// nats-server's.
	defaultListed = 1024
	// maxListed is the maximum number of connections or subscriptions in an answer.
	maxListed = 1 << 16
)

func parseConnz(q url.Values) (o connzOptions, err error) {
	p := query{values: q}
	o.sort = cmp.Or(q.Get("sort"), "cid")
	o.auth = p.boolean("auth")
	if o.detail = strings.EqualFold(q.Get("subs"), "detail"); !o.detail {
		o.subs = p.boolean("subs")
	}
	o.offset, o.limit = p.page()
	o.cid = p.number("cid")
	switch state := strings.ToLower(q.Get("state")); state {
	case "", "open":
		o.open = true
	case "closed":
		o.closed = true
	case "any", "all":
		o.open, o.closed = true, true
	default:
		p.fail(fmt.Errorf("Error decoding state for %s", q.Get("state")))
	}
	o.account = q.Get("acc")
	o.user, o.mqtt = q.Get("user"), q.Get("mqtt_client") != ""
	if o.cid > 0 {
		o.limit = 1
	}
	if p.err != nil {
		return o, p.err
	}
	if _, ok := connOrders[o.sort]; !ok {
		return o, fmt.Errorf("invalid sorting option: %s", o.sort)
	}
	onlyClosed := o.closed && !o.open
	if (o.sort == "stop" || o.sort == "reason") && !onlyClosed {
		return o, fmt.Errorf("sort by %s only valid on closed connections", o.sort)
	}
	return o, nil
}

// wants reports whether a connection belongs in the answer.
func (o *connzOptions) wants(c *Conn) bool {
	return !o.mqtt && (o.cid == 0 || c.CID == o.cid) && (o.user == "" || c.Auth.User == o.user)
}

// connOrders has a comparison function for each value of the query parameter sort. Connections that
// compare equal are listed in the order in which they were opened.
var connOrders = map[string]func(a, b *Conn) int{
	"cid":        func(a, b *Conn) int { return 0 },
	"start":      func(a, b *Conn) int { return 0 },
	"subs":       func(a, b *Conn) int { return cmp.Compare(b.NumSubs, a.NumSubs) },
	"pending":    func(a, b *Conn) int { return cmp.Compare(b.Pending, a.Pending) },
	"msgs_to":    func(a, b *Conn) int { return cmp.Compare(b.OutMsgs, a.OutMsgs) },
	"msgs_from":  func(a, b *Conn) int { return cmp.Compare(b.InMsgs, a.InMsgs) },
	"bytes_to":   func(a, b *Conn) int { return cmp.Compare(b.OutBytes, a.OutBytes) },
	"bytes_from": func(a, b *Conn) int { return cmp.Compare(b.InBytes, a.InBytes) },
	"last":       func(a, b *Conn) int { return b.LastActivity.Compare(a.LastActivity) },
	"idle":       func(a, b *Conn) int { return a.LastActivity.Compare(b.LastActivity) },
	"uptime":     func(a, b *Conn) int { return cmp.Compare(a.Lived, b.Lived) },
	"stop":       func(a, b *Conn) int { return b.Stop.Compare(*a.Stop) },
	"reason":     func(a, b *Conn) int { return strings.Compare(a.Reason, b.Reason) },
	"rtt":        func(a, b *Conn) int { return cmp.Compare(b.RoundTrip, a.RoundTrip) },
}

// Connz returns the answer to /connz.
func (m *Monitor) Connz(q url.Values) (*Connz, error) {
	o, err := parseConnz(q)
	if err != nil {
		return nil, err
	}
	list := m.source.Conns(o.account, o.open, o.closed)
	if o.account != "" && o.open {
		list = append(list, m.leafConns(o.account)...)
	}
	list = slices.DeleteFunc(list, func(c *Conn) bool { return !o.wants(c) })
	answer := &Connz{ID: m.server.ID, Now: now(), Total: len(list), Offset: o.offset, Limit: o.limit}
	slices.SortFunc(list, func(x, y *Conn) int {
		return cmp.Or(connOrders[o.sort](x, y), cmp.Compare(x.CID, y.CID))
	})
	from, to := Page(len(list), o.offset, o.limit)
	answer.Conns = append([]*Conn{}, list[from:to]...)
	space := m.space()
	for i, c := range answer.Conns {
		if o.auth {
			c.addAuth()
		}
		if !space.reserveConn(c) {
			answer.Conns = answer.Conns[:i]
			break
		}
	}
	if o.subs || o.detail {
		answer.Conns = answer.Conns[:listSubs(answer.Conns, o.detail, space)]
	}
	answer.NumConns = len(answer.Conns)
	return answer, nil
}

// leafConns returns the open leaf connections of an account. As in nats-server, the list for one account includes them.
// Its users cannot see them in any other way.
func (m *Monitor) leafConns(account string) (conns []*Conn) {
	for _, l := range m.source.Leaves() {
		if l.Conn != nil && l.Account == account {
			conns = append(conns, l.Conn)
		}
	}
	return conns
}

// globalAccount is the account of clients whose user has no other account.
const globalAccount = "$G"

// addAuth adds the user, certificates and account, for a query with auth=true.
func (c *Conn) addAuth() {
	c.User, c.NameTag, c.TLSPeerCerts = c.Auth.User, c.Auth.AccountName, c.Auth.Certs
	if c.Auth.Account != globalAccount {
		c.Account = c.Auth.Account
	}
}

// listSubs adds the subscriptions to the connections, at most maxListed in total and only as many
// as fit into space. It stops at the first connection whose subscriptions do not all fit, and
// returns the number of connections before it. The caller leaves out the others. The client gets
// them with its next request, which has a higher offset. If even the first connection has too many
// subscriptions, it is listed with some of them.
func listSubs(conns []*Conn, detail bool, space answerSpace) (complete int) {
	remaining := maxListed
	for i, c := range conns {
		subs := c.ClosedSubs
		if c.ListSubs != nil {
			subs = c.ListSubs(0, remaining+1) // one more than allowed, to see if there are too many
		}
		listed := space.fit(subs[:min(len(subs), remaining)])
		if len(listed) < len(subs) && i > 0 {
			return i
		}
		remaining -= len(listed)
		if detail {
			c.SubsDetail = listed
			continue
		}
		for _, s := range listed {
			c.Subs = append(c.Subs, s.Subject)
		}
	}
	return len(conns)
}
