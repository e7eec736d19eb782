package permit

import (
	"sync"
	"time"
)

// AllowedReplies implements the permission allow_responses of one client: the client may publish to
// the reply subjects of messages that it has received, even if it may publish nothing else. When a
// publisher delivers a message to the client, it adds the reply subject here.
type AllowedReplies struct {
	mu sync.Mutex
	// bySubject has an entry for each reply subject.
	bySubject map[string]allowedReply
	// lastPrune is when used-up entries were last removed, see usedUp. sizeAfterPrune is how many
	// entries were left then.
	lastPrune      time.Time
	sizeAfterPrune int
}

// allowedReply is a received message that the client may answer.
type allowedReply struct {
	since time.Time // when the message was received
	sent  int       // how many replies the client has sent
}

const (
	// maxAllowedReplies limits the reply subjects of one client. Above it, arbitrary ones are
	// removed.
	maxAllowedReplies = 1 << 16
	// Used-up entries are removed when pruneGrowth entries have been added since the last time, or
	// after pruneInterval.
	pruneGrowth   = 4096
	pruneInterval = time.Second
)

// Allow adds the reply subject of a message that the client receives. It does nothing if the client
// has no allow_responses, or may publish to that subject anyway.
func (a *AllowedReplies) Allow(reply []byte, perms *Permissions) {
	if perms == nil || perms.responses == nil || perms.MayPublish(reply, nil) {
		return
	}
	now := time.Now()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.bySubject == nil {
		a.bySubject = make(map[string]allowedReply)
	}
	if len(a.bySubject) >= a.sizeAfterPrune+pruneGrowth || now.Sub(a.lastPrune) >= pruneInterval {
		a.pruneLocked(now, perms.responses)
	}
	a.bySubject[string(reply)] = allowedReply{since: now}
}

// pruneLocked removes the entries that allow no more replies. It also removes arbitrary
// others, until fewer than maxAllowedReplies are left.
func (a *AllowedReplies) pruneLocked(now time.Time, limits *Responses) {
	for reply, r := range a.bySubject {
		if r.usedUp(now, limits) || len(a.bySubject) >= maxAllowedReplies {
			delete(a.bySubject, reply)
		}
	}
	a.lastPrune, a.sizeAfterPrune = now, len(a.bySubject)
}

// Use reports whether the client may publish to a subject as a reply, and counts the reply.
func (a *AllowedReplies) Use(subject []byte, perms *Permissions) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	r, ok := a.bySubject[string(subject)]
	if !ok {
		return false
	}
	if r.usedUp(time.Now(), perms.responses) {
		delete(a.bySubject, string(subject))
		return false
	}
	r.sent++
	a.bySubject[string(subject)] = r
	return true
}

// usedUp reports whether the client may send no more replies to the message, because it has sent
// limits.Max replies, or limits.Expires has passed.
func (r allowedReply) usedUp(now time.Time, limits *Responses) bool {
	return limits.Max > 0 && r.sent >= limits.Max || limits.Expires > 0 && now.Sub(r.since) > limits.Expires
}
