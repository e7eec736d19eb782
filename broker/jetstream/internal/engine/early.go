package engine

import (
	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/output"
)

// earlyOutput finds the output of an engine that need not wait for the next job.
// broker/jetstream/design.go has the rule and its reasons.
//
// The engine appends all output to out.Data. For some of it, the engine first calls mark, and then a method such as
// afterPublish. That may move it to out.Early or out.Soon, but changes no byte. All other output is unclassified:
// it waits for the next job, and all later output follows it.
type earlyOutput struct {
	out  *output.Buffer
	jobs *CommitState // nil without a session; then no output is early

	// The further output of a stream or consumer must follow the job in progress if it is in running, and the next job if it
	// is in next.
	running, next followers
	// classified is the length of out.Data without the unclassified output at its end.
	classified int
	// copies counts the stored messages, except the first one of each publish by a client.
	copies uint64
	// publishedTo is the stream of the publish in progress, until it has stored that first message.
	publishedTo *stream
}

// turn is the time at which output may be sent.
type turn uint8

const (
	atOnce      turn = iota // out.Early
	afterJob                // out.Soon: after the job in progress
	withNextJob             // out.Data
)

// followers has the streams and consumers whose output must follow a job. A stream includes its consumers.
type followers struct {
	all       bool
	streams   set[*stream]
	consumers set[*streamConsumer]
}

func (f *followers) has(s *stream, c *streamConsumer) bool {
	return f.all || f.streams[s] || f.consumers[c]
}

type set[T comparable] map[T]bool

func (s *set[T]) add(element T) {
	if *s == nil {
		*s = make(set[T])
	}
	(*s)[element] = true
}

// emptied returns an empty set. It keeps only a small map, because the time to clear one grows with its capacity.
func (s set[T]) emptied() set[T] {
	if len(s) > 64 {
		return nil
	}
	clear(s)
	return s
}

// outputMark is the state before some output.
type outputMark struct {
	offset int
	copies uint64
}

func (x *earlyOutput) mark() outputMark {
	x.out.FillGaps() // a delivery can cause a publish
	x.holdUnclassified()
	return outputMark{len(x.out.Data), x.copies}
}

// markPublish is mark for a message that a client has published.
func (x *earlyOutput) markPublish(s *stream) outputMark {
	x.publishedTo = s
	return x.mark()
}

// noteStored is called when s stores a message, or queues one that the engine has sent. A copy may reveal an uncommitted
// message of another stream. So a stream in memory follows the next job. A stream on disk waits for the commit of the copy.
func (x *earlyOutput) noteStored(s *stream) {
	if s == x.publishedTo {
		x.publishedTo = nil
		return
	}
	x.copies++
	if s.config.Storage == api.StorageMemory {
		x.next.streams.add(s)
	}
}

// afterPublish classifies the output of a publish. For a stream on disk, it waits for the next job, and other output may
// pass it. The acks of a stream in memory keep their order.
func (x *earlyOutput) afterPublish(m outputMark, s *stream) {
	x.publishedTo = nil
	switch {
	case s.config.Storage != api.StorageMemory:
		x.classified = len(x.out.Data)
	case x.copies != m.copies, s.queue.HasAdded():
		x.hold(s)
	default:
		if f := x.place(m, x.turnOf(m, s, nil, store.CommitPoint{})); f != nil {
			f.streams.add(s)
		}
	}
}

// afterRequest classifies the answer to a request that names s.
func (x *earlyOutput) afterRequest(m outputMark, s *stream, r *api.Request) {
	switch {
	case r.Kind == "stream_info", r.Kind == "stream_msg_get":
		x.place(m, x.turnOf(m, s, nil, s.stored.LastCommit()))
	case r.Kind == "consumer_info" && s.consumers.byName[r.Names[1]] != nil: // a client may expect the deliveries that it counts
		x.placeInOrder(m, s.consumers.byName[r.Names[1]], s.stored.LastCommit())
	default:
		x.hold(s)
	}
}

// afterDirectGet classifies the result of a search for one message.
func (x *earlyOutput) afterDirectGet(m outputMark, q *search) {
	stored := q.stream.stored
	commit, committed := stored.LastCommit(), stored.CommittedUpTo()
	if wantsFirst := q.request.NextFor != "" || q.request.StartTime != nil; wantsFirst {
		committed = stored.UnchangedUpTo()
	}
	if q.found && q.message.Seq <= committed {
		commit = store.CommitPoint{}
	}
	x.place(m, x.turnOf(m, q.stream, nil, commit))
}

// afterPullRequest classifies a status, such as the refusal of the request.
func (x *earlyOutput) afterPullRequest(m outputMark, c *streamConsumer) {
	x.placeInOrder(m, c, c.stream.stored.LastCommit())
}

// afterAck classifies the confirmation of an ack, which promises that the ack is on disk.
func (x *earlyOutput) afterAck(m outputMark, c *streamConsumer) {
	x.placeInOrder(m, c, c.stream.stored.NextCommit())
}

// afterDeliveries classifies the output of DeliverPending. An ack subject counts the pending messages, so a delivery waits
// for all of them, unless its consumer has acks and further committed messages.
func (x *earlyOutput) afterDeliveries(m outputMark, c *streamConsumer) {
	stored := c.stream.stored
	commit, committed := stored.LastCommit(), stored.UnchangedUpTo()
	uncommitted := stored.NextSeq() - 1 - committed
	hasBacklog := c.Next() <= committed && c.Pending() > uncommitted
	if hasBacklog && c.Config.HasAcks() {
		commit = store.CommitPoint{}
	}
	x.placeInOrder(m, c, commit.Max(c.SavepointCommit())) // even the deletion for an ack can cause a savepoint
}

// placeInOrder places output that must follow a commit, and the earlier output of c.
func (x *earlyOutput) placeInOrder(m outputMark, c *streamConsumer, commit store.CommitPoint) {
	t := x.turnOf(m, c.stream, c, commit)
	if x.jobs != nil && x.jobs.IsStalled && c.stream.config.Storage == api.StorageFile {
		t = max(t, afterJob) // a crash would repeat all that the consumer's clients do during the stall
	}
	if f := x.place(m, t); f != nil {
		f.consumers.add(c)
	}
}

// turnOf returns the turn for the output since m, which must follow a commit of s. c can be nil.
func (x *earlyOutput) turnOf(m outputMark, s *stream, c *streamConsumer, commit store.CommitPoint) turn {
	concernsOthers := x.copies != m.copies || s.config.Mirror != nil || len(s.config.Sources) > 0
	switch {
	case x.jobs == nil, concernsOthers, s.hasFailed(), !commit.IsTaken(), x.next.has(s, c):
		return withNextJob
	case !commit.Reached(), x.running.has(s, c):
		return afterJob
	}
	return atOnce
}

// place moves the output since m to the buffer of its turn. If that output waits, place returns the followers of its job.
func (x *earlyOutput) place(m outputMark, t turn) (f *followers) {
	if t != atOnce {
		x.out.FillGaps()
	}
	switch {
	case len(x.out.Data) == m.offset:
	case t == atOnce:
		x.out.MoveToEarly(m.offset)
	case t == afterJob && x.jobs.Committing:
		output.MoveEnd(&x.out.Data, m.offset, &x.out.Soon)
		f = &x.running
	default:
		f = &x.next
	}
	x.classified = len(x.out.Data)
	return f
}

// hold leaves the output since the last mark for the next job. All further output of s follows it.
func (x *earlyOutput) hold(s *stream) {
	x.classified = len(x.out.Data)
	x.next.streams.add(s)
}

func (x *earlyOutput) holdUnclassified() {
	if x.classified != len(x.out.Data) {
		x.classified, x.next.all = len(x.out.Data), true
	}
}

// beginJob is called before a job takes out.Data.
func (x *earlyOutput) beginJob() {
	x.holdUnclassified()
	x.running, x.next, x.classified = x.next, x.running, 0
}

// endJob is called when the output of the job in progress is sent.
func (x *earlyOutput) endJob() {
	output.MoveEnd(&x.out.Soon, 0, &x.out.Early)
	x.running = followers{streams: x.running.streams.emptied(), consumers: x.running.consumers.emptied()}
}

// failJob is called if the commit of the job in progress has failed. It returns all output that follows that job. The caller
// must replace out.Data with the output that can still be sent. That output is unclassified.
func (x *earlyOutput) failJob() (unsent []byte) {
	unsent = append(x.out.Soon, x.out.Data...)
	x.out.Soon, x.classified = nil, 0
	return unsent
}

// CommitState describes the commit in progress. The session sets it for all engines.
type CommitState struct {
	Committing bool // a job is in progress that is not early
	IsStalled  bool // that job is not done, and the last commit began more than maxCommitDelay ago
}
