package broker

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/delivery"
	"vigil/broker/internal/monitor"
)

// addCounters sets the counters of clients in v.
func (cs *clientSet) addCounters(v *monitor.Varz) {
	// The lock is held for all of these counters, so that a client that disconnects meanwhile is
	// counted once: either as connected or as closed.
	cs.mu.Lock()
	total, slow, stale := cs.closed.total, cs.closed.slow, cs.closed.stale
	for kind, n := range cs.closed.endings {
		v.Ended = append(v.Ended, monitor.Ended{Reason: closing.EndingNames[kind], Clients: n})
	}
	v.Connections, v.TotalConnections = len(cs.byID)-cs.rejects, cs.lastID.Load()
	for _, c := range cs.byID {
		total.Add(c.Traffic())
		if c.Watch.IsSuspect() {
			v.Suspect++
		}
	}
	cs.mu.Unlock()
	v.NoSubscribers = cs.noSubscribers.Load()
	v.InMsgs, v.InBytes, v.OutMsgs, v.OutBytes = total.InMsgs, total.InBytes, total.OutMsgs, total.OutBytes
	v.StalledClients, v.SlowConsumers, v.StaleConnections = total.Stalls, int64(slow), int64(stale)
}

// accountStats returns the counters of the clients in each of the accounts, by name.
func (cs *clientSet) accountStats(tables []*accountState) map[string]*monitor.Account {
	stats := make(map[string]*monitor.Account, len(tables))
	cs.mu.Lock()
	for _, t := range tables {
		closed := cs.closed.byAccount[t.name] // of clients that have disconnected
		stats[t.name] = &monitor.Account{
			Account: t.name, Name: t.name, SlowConsumers: closed.slow,
			Sent:     monitor.MsgBytes{Msgs: closed.OutMsgs, Bytes: closed.OutBytes},
			Received: monitor.MsgBytes{Msgs: closed.InMsgs, Bytes: closed.InBytes},
		}
	}
	for _, c := range cs.byID {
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
	cs.mu.Unlock()
	return stats
}

// describe returns the connections of an account, or of all accounts for "": the open ones, the closed
// ones, or both.
func (cs *clientSet) describe(account string, open, closed bool) []*monitor.Conn {
	var clients []*client
	var disconnected []*monitor.Conn
	cs.mu.Lock()
	if open {
		clients = cs.connectedLocked(account)
	}
	if closed {
		disconnected = slices.Clone(cs.closed.ring)
	}
	cs.mu.Unlock()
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

// record returns the description of a client whose connection has ended.
func (c *client) record() *monitor.Conn {
	now := time.Now().UTC()
	info := c.describe(now)
	info.Pending, info.Unanswered = 0, 0
	info.Stop, info.Reason = &now, string(c.reason)
	if final := c.finalSubs; final != nil {
		info.ClosedSubs, info.NumSubs = final.subs, uint32(min(uint64(final.total), math.MaxUint32))
	}
	for _, text := range []*string{&info.Name, &info.Lang, &info.Version, &info.Auth.User} {
		// Without the clone, a short text could keep a long one in memory.
		*text = strings.Clone((*text)[:min(len(*text), maxInfoText)])
	}
	return info
}

// describeForService describes the client. A participant has no details.
func (c *client) describeForService(withDetails bool) requestClient {
	described := requestClient{Account: c.Account(), RTT: c.Watch.RTT.Last()}
	if !withDetails || c.IsParticipant() {
		return described
	}
	d := &clientDetails{Start: c.connectedAt.UTC(), ID: c.ID, Server: c.broker.info.ServerName, Kind: "Client", Type: connectionType(c.connType)}
	d.Host, _ = c.address()
	if info := c.connectInfo.Load(); info != nil {
		d.User, d.Name, d.Lang, d.Version = info.user, info.name, info.lang, info.version
	}
	described.clientDetails = d
	return described
}

// userInfo returns the client's user, account and permissions.
func (c *client) userInfo() *monitor.UserInfo {
	id := c.identity.Load()
	info := &monitor.UserInfo{User: id.name(), Account: id.account.name, AccountName: id.account.name}
	if connect := c.connectInfo.Load(); connect != nil {
		info.User = connect.user
	}
	if id.user == nil {
		return info
	}
	if !id.user.Expires.IsZero() {
		info.Expires = time.Until(id.user.Expires).Truncate(time.Second)
	}
	if p := id.user.Permissions; p != nil {
		info.Permissions = &monitor.Permissions{Publish: monitor.Subjects(p.Publish), Subscribe: monitor.Subjects(p.Subscribe)}
		if r := id.Permissions.Responses(); r != nil {
			info.Permissions.Responses = &monitor.Answers{Max: r.Max, Expires: r.Expires}
		}
	}
	return info
}
