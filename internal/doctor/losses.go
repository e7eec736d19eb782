package doctor

//vigil:pure

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// This file applies the rules of disconnects.go to all closed connections, and groups them for the web page.

// Loss is one or several connections that were lost for the same reason at about the same time. The page
// shows them as one entry, because a network fault can end thousands of connections.
type Loss struct {
	Time    time.Time `json:"time"`    // when the latest of these connections was lost
	Level   Level     `json:"level"`   // of the worst finding about these connections
	Reason  string    `json:"reason"`  // the server's text, such as "Stale Connection"
	Why     string    `json:"why"`     // the doctor's explanation
	Clients int       `json:"clients"` // number of connections
	Back    int       `json:"back"`    // number of clients that have returned with their subjects
	Brief   int       `json:"brief"`   // number of other clients, which returned for less than a minute
	Names   []string  `json:"names"`   // of at most maxLossNames clients, the missing ones first
	// Connections has at most maxLossNames: those that match the search if any does, the missing ones first.
	Connections []LostClient `json:"connections"`
}

// LostClient is one connection of a Loss. Its fields are as in ClientState.
type LostClient struct {
	Name          string    `json:"name"`
	Address       string    `json:"address"`
	Subscriptions int       `json:"subscriptions"`
	Subjects      []Subject `json:"subjects"`
	MoreSubjects  int       `json:"more_subjects,omitempty"`
}

// lossGap is the longest time between the first and the last disconnect of one Loss.
const lossGap = 10 * time.Second

// disconnect is a connection that the client did not close itself.
type disconnect struct {
	server *Server
	client *Client
	reason disconnectReason
	level  Level
	result outcome // the worst of its subjects
}

// disconnects returns the connections that were lost, or refused after they had subscribed. The latest is first.
func (s *Snapshot) disconnects() (list []disconnect) {
	for i := range s.Servers {
		server := &s.Servers[i]
		for k := range server.Clients {
			c := &server.Clients[k]
			if c.Stop == nil {
				continue
			}
			if r, _ := c.explainClose(); c.isLost() || len(c.Subs) > 0 && r.level > Note {
				list = append(list, disconnect{server: server, client: c, reason: r})
			}
		}
	}
	slices.SortStableFunc(list, func(a, b disconnect) int { return b.client.Stop.Compare(*a.client.Stop) })
	return list
}

// Unlisted returns the open connections whose Subs are incomplete. Those that may replace a lost one come first, and
// then those with the fewest subscriptions.
func (s *Snapshot) Unlisted() (clients []*Client) {
	rank := make(map[*Client]int)
	for _, c := range s.unlistedSuccessors((*Client).account) {
		rank[c] = -1
	}
	for _, server := range s.Servers {
		for i := range server.Clients {
			if c := &server.Clients[i]; c.Stop == nil && c.NumSubs > len(c.Subs) {
				clients = append(clients, c)
			}
		}
	}
	slices.SortStableFunc(clients, func(a, b *Client) int { return cmp.Or(rank[a]-rank[b], a.NumSubs-b.NumSubs) })
	return clients
}

// unlistedSuccessors returns the open connections with incomplete Subs that may replace a lost one with the same key.
func (s *Snapshot) unlistedSuccessors(keyOf func(*Client) string) (clients []*Client) {
	earliest := make(map[string]time.Time) // the last sign of life of a lost connection, by key
	for _, lost := range s.disconnects() {
		key, at := keyOf(lost.client), lost.server.lastSignOfLife(lost.client)
		if known, ok := earliest[key]; !ok || at.Before(known) {
			earliest[key] = at
		}
	}
	for _, server := range s.Servers {
		for i := range server.Clients {
			c := &server.Clients[i]
			if c.Stop != nil || c.NumSubs <= len(c.Subs) {
				continue
			}
			if at, ok := earliest[keyOf(c)]; ok && !c.Start.Before(at) {
				clients = append(clients, c)
			}
		}
	}
	return clients
}

// isInbox reports whether a subject is for replies, so that a restarted program has another one. With a custom prefix,
// only the random token shows that.
func isInbox(subject string) bool {
	if strings.HasPrefix(subject, "_INBOX") {
		return true
	}
	for token := range strings.SplitSeq(subject, ".") {
		if isRandomToken(token) {
			return true
		}
	}
	return false
}

// isRandomToken reports whether token looks like the ID in an inbox: 22 letters and digits, in a mix that words do not have.
func isRandomToken(token string) bool {
	const length, minOthers = 22, 6
	if len(token) != length {
		return false
	}
	others := 0 // digits and capitals
	for _, r := range token {
		switch {
		case 'A' <= r && r <= 'Z', '0' <= r && r <= '9':
			others++
		case r < 'a' || r > 'z':
			return false
		}
	}
	return minOthers <= others && others < length
}

// neededSubs returns the subscriptions that the client must have again. A client with only inboxes needs anySubject if
// the server has closed it, because it may have read a stream.
func (lost *disconnect) neededSubs() []Subscription {
	c := lost.client
	subs := slices.DeleteFunc(slices.Clone(c.Subs), func(sub Subscription) bool { return isInbox(sub.Subject) || c.wasOnlyWatching(sub) })
	wasStuck := c.Reason == vanishedWhileBehind && !c.StuckSince.IsZero() // a job that fetches much is only slow
	if len(subs) == 0 && max(c.NumSubs, len(c.Subs)) > 0 && (lost.reason.level == Critical || wasStuck) {
		return []Subscription{{Subject: anySubject}}
	}
	return subs
}

// returns has the data that shows whether the clients of lost connections are back.
type returns struct {
	results     outcomes
	isConnected map[string]bool         // by owner
	isUnlisted  map[string]bool         // identities of lost connections that have an unlisted successor
	subscribers map[string][]Subscriber // open subscriptions to the subjects of refused connections, by subject
}

func (d *diagnosis) findReturns(disconnects []disconnect) returns {
	r := returns{isConnected: d.owners.connected(), isUnlisted: make(map[string]bool), subscribers: make(map[string][]Subscriber)}
	isLost, isRefused := make(map[string]bool), make(map[string]bool) // by subject
	for _, lost := range disconnects {
		for _, sub := range lost.client.Subs {
			isLost[sub.Subject] = true
			if slices.Contains(refusalReasons, lost.reason) {
				isRefused[sub.Subject] = true
			}
		}
	}
	results, rest := d.current.findOutcomes(d.owners, func(c *Client) []string {
		return c.subjectsWith(func(subject string) bool { return isLost[subject] })
	})
	results.addReplacements(rest, d.owners)
	r.results = results
	for _, c := range d.current.unlistedSuccessors(identity) {
		r.isUnlisted[identity(c)] = true
	}
	for i := range d.current.Servers {
		server := &d.current.Servers[i]
		for k := range server.Clients {
			c := &server.Clients[k]
			for _, sub := range c.Subs {
				if c.Stop == nil && isRefused[sub.Subject] {
					r.subscribers[sub.Subject] = append(r.subscribers[sub.Subject], newSubscriber(server, c, sub))
				}
			}
		}
	}
	return r
}

// outcome returns whether the client of c has subject again. A successor with unlisted subscriptions may have it.
func (r *returns) outcome(c *Client, subject string) outcome {
	result := r.results[clientSubject{c, subject}]
	if result != reconnected && r.isUnlisted[identity(c)] {
		return max(result, r.results[clientSubject{c, anySubject}])
	}
	return result
}

// checkReturn returns the worst finding about the subscriptions of a lost connection, and their worst outcome.
func (d *diagnosis) checkReturn(lost *disconnect, r *returns) (worst Finding, least outcome) {
	c, subs := lost.client, lost.neededSubs()
	hasOther := r.isConnected[d.owners[c]]
	least = r.outcome(c, anySubject)
	if least >= returned && lost.reason.level < Critical { // a restarted program may have other subjects, such as one with its own ID
		return worst, least
	}
	if len(subs) > 0 {
		least = reconnected
	}
	isRecent := lost.server.Now.Sub(*c.Stop) <= maxDisconnectAge
	for _, sub := range subs {
		result := r.outcome(c, sub.withQueue())
		least = min(least, result)
		if result > briefRun || !isRecent || worst.Level > Note { // if a successor was lost, the finding is about that one
			continue
		}
		worst, _ = d.subscriptionFinding(lost.server, c, sub, result, hasOther, r.subscribers[sub.Subject])
		if sub.Subject == anySubject && worst.Level == Critical { // it may only have made requests
			worst.Level = Warning
		}
	}
	worst.Client = nil // its names are not safe to print
	if hasOther {
		least = reconnected
	}
	return worst, least
}

// surveyLosses checks all closed connections. It returns the lost ones: the faults, and then the newest.
func (d *diagnosis) surveyLosses() []lossGroup {
	disconnects := d.current.disconnects()
	if len(disconnects) == 0 {
		return nil
	}
	r := d.findReturns(disconnects)
	isReported := make(map[string]bool) // by owner
	for i := range disconnects {
		lost := &disconnects[i]
		f, result := d.checkReturn(lost, &r)
		lost.level, lost.result = f.Level, result
		if owner := d.owners[lost.client]; f.Level > Note && !isReported[owner] {
			isReported[owner] = true
			d.add(f)
		}
	}
	var losses []lossGroup
	for _, group := range groupDisconnects(disconnects) {
		losses = append(losses, lossGroup{newLoss(group), group})
	}
	slices.SortStableFunc(losses, func(a, b lossGroup) int { return worstFirst(a.Level, b.Level) })
	return losses
}

// lossGroup is a Loss without its Connections, and all of its disconnects.
type lossGroup struct {
	Loss
	all []disconnect
}

// searchLosses sets the losses of o. Those that match the search come first; the others stay, because they may be faults.
func (o *Overview) searchLosses(groups []lossGroup, wanted search) {
	var matching, others []lossGroup
	for _, g := range groups {
		var found []disconnect
		for _, lost := range g.all {
			if wanted.text != "" && wanted.matches(&surveyedClient{server: lost.server, client: lost.client}) {
				found = append(found, lost)
			}
		}
		if len(found) == 0 {
			others = append(others, g)
			continue
		}
		o.MatchingLost += len(found)
		matching = append(matching, lossGroup{g.Loss, found})
	}
	o.Losses = []Loss{}
	for _, g := range append(matching, others...) {
		if len(o.Losses) == maxLosses {
			o.MoreLosses += g.Clients
			continue
		}
		for _, lost := range g.all[:min(len(g.all), maxLossNames)] {
			c := lost.client
			first, more := wanted.firstSubjects(c)
			g.Connections = append(g.Connections, LostClient{c.nameAs(onPage), c.address(), max(c.NumSubs, len(c.Subs)), first, more})
		}
		o.Losses = append(o.Losses, g.Loss)
	}
}

// groupDisconnects joins the disconnects with the same reason at about the same time. The latest must be first.
func groupDisconnects(disconnects []disconnect) (groups [][]disconnect) {
	current := make(map[string]int) // the index of the last group, by explanation
	for _, lost := range disconnects {
		i, ok := current[lost.reason.why]
		if !ok || groups[i][0].client.Stop.Sub(*lost.client.Stop) > lossGap {
			i, groups = len(groups), append(groups, nil)
			current[lost.reason.why] = i
		}
		groups[i] = append(groups[i], lost)
	}
	return groups
}

// newLoss describes a result of groupDisconnects, and changes its order.
func newLoss(group []disconnect) Loss {
	latest := group[0]
	loss := Loss{Time: *latest.client.Stop, Reason: onPage(latest.client.Reason), Why: latest.reason.why, Clients: len(group)}
	slices.SortStableFunc(group, func(a, b disconnect) int {
		return cmp.Or(worstFirst(a.level, b.level), cmp.Compare(a.result, b.result))
	})
	loss.Level = group[0].level
	for _, lost := range group {
		if lost.result == briefRun {
			loss.Brief++
		} else if lost.result > briefRun {
			loss.Back++
		}
		if len(loss.Names) == maxLossNames {
			continue
		}
		if name := lost.client.nameAs(onPage); !slices.Contains(loss.Names, name) {
			loss.Names = append(loss.Names, name)
		}
	}
	return loss
}
