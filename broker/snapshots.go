package broker

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/delivery"
	"vigil/broker/internal/monitor"
	"vigil/broker/internal/service"
)

// operatorLogin is a Login that uses NATS operators, which sign the JWTs of accounts. login.Operator
// implements it.
type operatorLogin interface {
	// Operators returns the JWTs of the operators that sign accounts, and the claims in these JWTs.
	Operators() (jwts []string, claims []json.RawMessage)
	// Issuer returns the key that has signed an account, "" if it is not known.
	Issuer(account string) string
}

// snapshots implements monitor.Source: it returns the current state of the broker for monitoring.
type snapshots struct{ *Broker }

// Varz returns the settings and statistics of the broker.
func (b snapshots) Varz() *monitor.Varz {
	s := b.settings.Load()
	v := &monitor.Varz{
		Proto: b.info.Proto, Port: b.info.Port, ConnectURLs: s.ConnectURLs,
		MaxConnections: s.MaxConnections,
		PingInterval:   s.PingInterval, PingMax: s.PingMax,
		HTTPHost:       s.MonitorHost,
		AuthTimeout:    s.AuthTimeout.Seconds(),
		MaxControlLine: int32(min(s.MaxControlLine, math.MaxInt32)),
		MaxPayload:     s.MaxPayload, MaxPending: int64(s.MaxPending),
		WriteDeadline: s.WriteDeadline,
		Start:         b.started.UTC(), ConfigLoadTime: s.loaded, SystemAccount: s.SystemAccount,
		AuthRequired: s.logins != nil,
		TLSTimeout:   defaultTLSTimeout.Seconds(), // nats-server shows it without TLS, too
	}
	if login, ok := s.Login.(operatorLogin); ok {
		v.Operators, v.OperatorClaims = login.Operators()
	}
	if t := s.TLS; t != nil {
		v.TLSRequired, v.TLSTimeout = !t.AllowPlain, t.Timeout.Seconds()
		v.TLSVerify = t.Config.ClientAuth == tls.RequireAndVerifyClientCert
		if certs := t.Config.Certificates; len(certs) > 0 && len(certs[0].Certificate) > 0 {
			if cert, err := x509.ParseCertificate(certs[0].Certificate[0]); err == nil { // Leaf can be nil
				v.TLSCertNotAfter = cert.NotAfter
			}
		}
	}
	if addr := b.MonitorAddr(); addr != nil {
		v.HTTPPort = addr.Port
		if s.MonitorTLS {
			v.HTTPPort, v.HTTPSPort = 0, addr.Port
		}
	}
	if s.MaxSubscriptions < math.MaxInt {
		v.MaxSubscriptions = s.MaxSubscriptions
	}
	// The lock is held for all of these counters, so that a client that disconnects meanwhile is
	// counted once: either as connected or as closed.
	b.mu.Lock()
	total, slow, stale := b.closed.total, b.closed.slow, b.closed.stale
	for kind, n := range b.closed.endings {
		v.Ended = append(v.Ended, monitor.Ended{Reason: closing.EndingNames[kind], Clients: n})
	}
	v.Connections, v.TotalConnections = len(b.clients)-b.rejects, b.lastID.Load()
	for _, c := range b.clients {
		total.Add(c.Traffic())
		if c.Watch.IsSuspect() {
			v.Suspect++
		}
	}
	b.mu.Unlock()
	v.Suspected, v.NoSubscribers = b.liveness.Suspected(), b.noSubscribers.Load()
	v.InMsgs, v.InBytes, v.OutMsgs, v.OutBytes = total.InMsgs, total.InBytes, total.OutMsgs, total.OutBytes
	v.StalledClients, v.SlowConsumers, v.StaleConnections = total.Stalls, int64(slow), int64(stale)
	b.addLeafCounters(v)
	for _, t := range b.accounts.all() {
		v.Subscriptions += uint32(min(uint64(t.Counts().Subs), math.MaxUint32))
	}
	return v
}

// Unhealthy returns the reason why clients cannot connect, "" if they can.
func (b snapshots) Unhealthy() string {
	switch {
	case b.lameDuck.Load():
		return "lame duck mode"
	case b.isClosing():
		return "shutting down"
	}
	return ""
}

// StreamProblem returns the problem of the first participant that has one, or "". down is true if the
// participant does not work at all.
func (b snapshots) StreamProblem() (problem string, down bool) {
	for _, p := range b.participants {
		if r, ok := p.(service.HealthReporter); ok {
			if h := r.Health(); h.Problem != "" {
				return h.Problem, h.Down
			}
		}
	}
	return "", false
}

// streams returns the participant that serves streams, or nil.
func (b *Broker) streams() service.StreamReporter {
	for _, p := range b.participants {
		if r, ok := p.(service.StreamReporter); ok {
			return r
		}
	}
	return nil
}

// Streams returns the report of the participant that serves streams.
func (b snapshots) Streams(q service.StreamQuery) *service.StreamReport {
	if r := b.streams(); r != nil {
		return r.ReportStreams(q)
	}
	return nil
}

// connectedLocked returns the clients of an account, or of all accounts for "". Rejected
// connections are not included.
func (b *Broker) connectedLocked(account string) []*client {
	clients := make([]*client, 0, len(b.clients))
	for _, c := range b.clients {
		if !c.rejected && (account == "" || c.Account() == account) {
			clients = append(clients, c)
		}
	}
	return clients
}

// Conns returns the connections of an account, or of all accounts for "": the open ones, the closed
// ones, or both.
func (b snapshots) Conns(account string, open, closed bool) []*monitor.Conn {
	var clients []*client
	var disconnected []*monitor.Conn
	b.mu.Lock()
	if open {
		clients = b.connectedLocked(account)
	}
	if closed {
		disconnected = slices.Clone(b.closed.ring)
	}
	b.mu.Unlock()
	now := time.Now()
	list := make([]*monitor.Conn, 0, len(clients)+len(disconnected))
	for _, c := range clients {
		info := c.describe(now)
		info.NumSubs = uint32(min(uint64(c.CountSubs()), math.MaxUint32))
		info.ListSubs, info.SomeSubs = c.listSubs, c.someSubs
		list = append(list, info)
	}
	for _, info := range disconnected {
		if account == "" || info.Auth.Account == account {
			copied := *info // the caller may change it
			list = append(list, &copied)
		}
	}
	return list
}

// Accounts returns the statistics of all accounts.
func (b snapshots) Accounts() []*monitor.Account {
	tables := b.accounts.all()
	stats := make(map[string]*monitor.Account, len(tables))
	b.mu.Lock()
	for _, t := range tables {
		closed := b.closed.byAccount[t.name] // of clients that have disconnected
		stats[t.name] = &monitor.Account{
			Account: t.name, Name: t.name, SlowConsumers: closed.slow,
			Sent:     monitor.MsgBytes{Msgs: closed.OutMsgs, Bytes: closed.OutBytes},
			Received: monitor.MsgBytes{Msgs: closed.InMsgs, Bytes: closed.InBytes},
		}
	}
	for _, c := range b.clients {
		stat := stats[c.Account()]
		if c.rejected || stat == nil {
			continue
		}
		t := c.Traffic()
		stat.Conns++
		stat.Sent.Msgs += t.OutMsgs
		stat.Sent.Bytes += t.OutBytes
		stat.Received.Msgs += t.InMsgs
		stat.Received.Bytes += t.InBytes
	}
	b.mu.Unlock()
	for _, h := range b.leafConns() {
		if stat := stats[h.account.name]; stat != nil {
			stat.Leafs++
		}
	}
	login, _ := b.cfg().Login.(operatorLogin)
	list := make([]*monitor.Account, 0, len(tables))
	for _, t := range tables {
		stat, count := stats[t.name], t.Counts()
		stat.TotalConns, stat.NumSubs = stat.Conns+stat.Leafs, uint32(count.Subs)
		stat.Inserts, stat.Removes, stat.Lookups = count.Inserts, count.Removes, count.Lookups
		stat.Rules = func() monitor.Rules { return b.accounts.describeRules(t.name) }
		if login != nil {
			stat.Issuer = func() string { return login.Issuer(t.name) }
		}
		list = append(list, stat)
	}
	return list
}

// describeRules returns the imports and mappings of an account.
func (a *accounts) describeRules(name string) monitor.Rules {
	a.mu.Lock()
	rules := a.rules[name].AccountRules
	a.mu.Unlock()
	described := monitor.Rules{Mappings: make(map[string][]monitor.MappedTo)}
	for _, i := range rules.Imports {
		kind := "stream"
		if i.Service {
			kind = "service"
		}
		described.Imports = append(described.Imports, monitor.Import{
			Subject: i.Subject, Account: i.Account, To: cmp.Or(i.To, i.Subject), Type: kind, Invalid: i.Problem != "",
		})
	}
	for _, m := range rules.Mappings {
		for _, to := range m.To {
			described.Mappings[m.Subject] = append(described.Mappings[m.Subject], monitor.MappedTo{Subject: to.Subject, Weight: to.Percent})
		}
	}
	return described
}

// Match finds the subscriptions that match a subject, and returns their total number. It skips offset of
// them, and returns up to limit of the next ones as page. An empty account means all accounts.
func (b snapshots) Match(account, subject string, offset, limit int) (page []monitor.Sub, total int) {
	var subs []*delivery.Sub
	for _, t := range b.accounts.all() {
		if account == "" || t.name == account {
			t.EachSub([]byte(subject), func(s *delivery.Sub) { subs = append(subs, s) })
		}
	}
	slices.SortFunc(subs, bySID)
	from, to := monitor.Page(len(subs), offset, limit)
	page = details(subs[from:to])
	for i, s := range subs[from:to] {
		page[i].Account = s.Owner.Account()
	}
	return page, len(subs)
}

// describe returns the client's state, without its subscriptions.
func (c *client) describe(now time.Time) *monitor.Conn {
	lastRead := c.Watch.LastHeard()
	traffic := c.Traffic()
	rtt := c.Watch.RTT.Last()
	if rtt > time.Microsecond && rtt < time.Millisecond {
		rtt = rtt.Truncate(time.Microsecond) // shorter to read
	}
	info := &monitor.Conn{
		CID: c.ID, Kind: "Client", Type: connectionType(c.connType),
		Start: c.connectedAt.UTC(), LastActivity: lastRead.UTC(),
		RTT: rtt.String(), RoundTrip: rtt,
		Uptime: monitor.Uptime(now.Sub(c.connectedAt)), Idle: monitor.Uptime(now.Sub(lastRead)),
		Lived:   now.Sub(c.connectedAt),
		Pending: c.Out.PendingBytes(),
		InMsgs:  traffic.InMsgs, InBytes: traffic.InBytes,
		OutMsgs: traffic.OutMsgs, OutBytes: traffic.OutBytes, Stalls: traffic.Stalls,
		Unheard: c.reportedSilence.Load(), Unanswered: c.Watch.RTT.Unanswered(now).Milliseconds(),
	}
	info.IP, info.Port = c.address()
	info.Auth.Account = c.Account()
	c.describeTLS(info)
	if a := c.connectInfo.Load(); a != nil {
		info.Name, info.Lang, info.Version, info.Auth.User = a.name, a.lang, a.version, a.user
	}
	return info
}

// connectionType returns the type of a connection as monitoring shows it.
func connectionType(kind string) string {
	if kind == TypeWebSocket {
		return "websocket"
	}
	return "nats"
}

// describeTLS sets the fields about TLS in info.
func (c *client) describeTLS(info *monitor.Conn) {
	state := c.conn.TLSState()
	if state == nil {
		return
	}
	info.TLSVersion = strings.TrimPrefix(tls.VersionName(state.Version), "TLS ")
	info.TLSCipher = tls.CipherSuiteName(state.CipherSuite)
	info.TLSFirst = c.tlsFirst.Load()
	for _, cert := range state.PeerCertificates {
		info.Auth.Certs = append(info.Auth.Certs, monitor.PeerCert{
			Subject: cert.Subject.String(), KeySum: fmt.Sprintf("%x", sha256.Sum256(cert.RawSubjectPublicKeyInfo)), Sum: fmt.Sprintf("%x", sha256.Sum256(cert.Raw)),
		})
	}
}

func detail(s *delivery.Sub) monitor.Sub {
	delivered, limit := s.Progress()
	return monitor.Sub{Subject: s.Subject(), Queue: s.Queue(), SID: s.SID(), Msgs: delivered, Max: limit, CID: s.Owner.ID}
}

// bySID sorts subscriptions by client, and then in the order in which clients usually choose sids:
// 9 before 10.
func bySID(x, y *delivery.Sub) int {
	return cmp.Or(
		cmp.Compare(x.Owner.ID, y.Owner.ID),
		cmp.Compare(len(x.SID()), len(y.SID())),
		cmp.Compare(x.SID(), y.SID()))
}

func details(subs []*delivery.Sub) []monitor.Sub {
	list := make([]monitor.Sub, len(subs))
	for i, s := range subs {
		list[i] = detail(s)
	}
	return list
}

// closedSubs are the subscriptions that a client had when it disconnected.
type closedSubs struct {
	total int           // the number of all of them
	subs  []monitor.Sub // some of them, because maxClosedSubs and maxClosedSubsText limit the memory
}

// describeFinalSubs describes the subscriptions of a client that disconnects.
func (c *client) describeFinalSubs() *closedSubs {
	closed := &closedSubs{total: c.CountSubs(), subs: c.someSubs(maxClosedSubs)}
	size := 0
	for i, s := range closed.subs {
		if size += len(s.Subject) + len(s.Queue) + len(s.SID); size > maxClosedSubsText {
			closed.subs = slices.Clone(closed.subs[:i])
			break
		}
	}
	return closed
}

// listSubs sorts the client's subscriptions by sid. It skips the first offset subscriptions, and returns
// up to limit of the next ones.
func (c *client) listSubs(offset, limit int) []monitor.Sub {
	subs := c.Subs(math.MaxInt)
	slices.SortFunc(subs, bySID)
	from, to := monitor.Page(len(subs), offset, limit)
	return details(subs[from:to])
}

// someSubs returns up to limit of the client's subscriptions, sorted by sid. If there are more, it
// returns any of them. So it takes less time than listSubs, which sorts all.
func (c *client) someSubs(limit int) []monitor.Sub {
	subs := c.Subs(limit)
	slices.SortFunc(subs, bySID)
	return details(subs)
}
