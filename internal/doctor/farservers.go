package doctor

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"
)

// Home describes the doctor's connection and its server.
type Home struct {
	Name              string
	InboxPrefix       string
	MaxPayload        int      // in bytes; 0 for no limit
	JetStreamMayBeFar bool     // it may be beyond a leaf connection
	Known             []string // see Snapshot.KnownServers
}

// farServers decides which servers are far: their answers may cross a leaf connection.
type farServers struct {
	home     Home
	servers  []sender // that have answered
	own      sender   // the doctor's server
	hasLeafs bool     // the requests cross a leaf connection
	isCopied bool     // even the answers of the doctor's server cross one
}

// findFarServers asks all servers for the leaf connections that subscribe to the doctor's requests, or to all inboxes.
// Only a user of the system account needs to name its account.
func findFarServers(ctx context.Context, ask Ask, home Home, account string) farServers {
	if deadline, ok := ctx.Deadline(); ok { // a slow server needs the other half for its list
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	subscribersTo := func(subject string) []serverReply {
		// Leaf connections have many subscriptions, so they come before the programs that subscribe to all subjects.
		return askAllAndKnown(ctx, ask, home.Known, request{"connz", map[string]any{"acc": account, "filter_subject": subject, "sort": "subs", "limit": 16}})
	}
	var toInboxes []serverReply
	var second sync.WaitGroup
	// Ends with ctx at the latest; findFarServers waits for it below.
	second.Go(func() { toInboxes = subscribersTo(home.InboxPrefix + ".any.reply") })
	toRequests := subscribersTo("$SYS.REQ.SERVER.PING.CONNZ")
	second.Wait()

	v := farServers{home: home, hasLeafs: slices.ContainsFunc(toRequests, serverReply.listsLeaf)}
	// Vigil's broker ignores the filter, but sends no message that is too large for the other end.
	v.isCopied = slices.ContainsFunc(toInboxes, func(a serverReply) bool { return a.listsLeaf() && a.Server.Software != vigilSoftware })
	for _, a := range toRequests {
		if slices.Contains(v.servers, a.Server) { // the request has returned through a system account that both ends share
			v.isCopied = true
			continue
		}
		v.servers = append(v.servers, a.Server)
		if a.Server.Name == home.Name {
			v.own = a.Server
		}
	}
	return v
}

// askAllAndKnown is like askAll, but asks each known server again that has not answered. It may be slow. And after a
// reload, nats-server 2.15 passes only the first answer to an ordinary user.
func askAllAndKnown(ctx context.Context, ask Ask, known []string, r request) []serverReply {
	answers, late := askAll(ctx, ask, r), make([][]serverReply, len(known))
	ask = ask.mayBeIgnored() // lostServers names a server that does not answer
	var requests sync.WaitGroup
	for i, name := range known {
		if !slices.ContainsFunc(answers, func(a serverReply) bool { return a.Server.Name == name }) {
			// Ends with ctx at the latest; askAllAndKnown waits for it below.
			requests.Go(func() {
				briefly(ctx, func(ctx context.Context) {
					all := askAll(ctx, ask, r.with(map[string]any{"server_name": name, "exact_match": true}))
					late[i] = slices.DeleteFunc(all, func(a serverReply) bool { return a.Server.Name != name }) // an older server also answers to a part of its name
				})
			})
		}
	}
	requests.Wait()
	return append(answers, slices.Concat(late...)...)
}

// listsLeaf reports whether an answer to connz has a leaf connection.
func (a serverReply) listsLeaf() bool {
	var list Server
	return a.decode(&list) == nil && slices.ContainsFunc(list.Clients, func(c Client) bool { return c.Kind == leafKind })
}

func (v farServers) isInOwnCluster(s sender) bool {
	return s.ID == v.own.ID || s.Cluster != "" && s.Cluster == v.own.Cluster
}

func (v farServers) isFar(s sender) bool {
	isBehindGateway := !v.hasLeafs && s.Cluster != "" && v.own.Cluster != ""
	return v.isCopied || !v.isInOwnCluster(s) && !isBehindGateway
}

// querierByID returns a querier for a user of the system account.
func (v farServers) querierByID(ask Ask, id string) querier {
	i := slices.IndexFunc(v.servers, func(s sender) bool { return s.ID == id })
	if i >= 0 && !v.isFar(v.servers[i]) {
		return querierFor(ask, id)
	}
	return querierFor(ask.only(id, true), id).within(v.home.MaxPayload)
}

// querierByName returns a querier for an ordinary user. Its requests reach all servers, and name the one that must answer.
func (v farServers) querierByName(ask Ask, s sender) querier {
	// An older server also answers to a part of its name.
	isFar := slices.ContainsFunc(v.servers, func(other sender) bool { return strings.Contains(other.Name, s.Name) && v.isFar(other) })
	// This user cannot see the system account's leaf connections. If findFarServers has overlooked one, gzip still helps.
	wantsGzip := isFar || v.hasLeafs || !v.isInOwnCluster(s)
	toAll := querierFor(ask.only(s.ID, wantsGzip), "PING")
	var query querier = func(ctx context.Context, r request, answer any) (string, error) {
		return toAll(ctx, r.with(map[string]any{"server_name": s.Name, "exact_match": true}), answer)
	}
	if isFar {
		return query.within(v.home.MaxPayload)
	}
	return query
}
