package subscriber

import (
	"bytes"
	"fmt"
	"strings"
	"time"

	"vigil/internal/base/wait"
	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/subject"
	"vigil/subscriber/internal/jsclient"
)

const (
	// strayDelay is the time after which a stray comes again, here or at another program.
	strayDelay = time.Second
	// reportedStrayDelay is the same for one that waits for an operator.
	reportedStrayDelay = 10 * time.Second
)

// strays has the state for messages that do not match the subscription's subject. They arrive if the
// filter of the consumer is changed under a running reader.
type strays struct {
	// A start accepts a wider filter if the stream has no other subjects. It may have had some
	// earlier, so the program gets all messages that match filters, up to the sequence storedAtStart.
	filters       []string
	storedAtStart uint64

	err        error // the report of strays that must not be acked
	reportedAt time.Time
}

func (s *strays) consumerStarted(stream *jsapi.Stream, consumer *jsapi.Consumer) {
	s.filters = consumer.Config.AllFilters()
	s.storedAtStart = stream.State.LastSeq
}

// lastingErr returns the report while such strays continue to come.
func (s *strays) lastingErr(now time.Time) error {
	if now.Sub(s.reportedAt) > 5*reportedStrayDelay/2 {
		return nil
	}
	return s.err
}

// isStray is false for the inbox, which shows nothing about the stored subject.
func (r *streamReader) isStray(msgSubject []byte) bool {
	return !matchesSubject(r.sub.subject, msgSubject) && !subject.Match(r.api.InboxSubject(), msgSubject)
}

// matchesSubject is subject.Match. It runs for each message, so it has shortcuts for the usual patterns.
func matchesSubject(pattern string, s []byte) bool {
	last := len(pattern) - 1
	hasPrefix := len(s) > last && string(s[:last]) == pattern[:last]
	switch {
	case hasPrefix && strings.HasSuffix(pattern, ".>"):
		return true
	case hasPrefix && strings.HasSuffix(pattern, ".*"):
		return bytes.IndexByte(s[last:], '.') < 0
	}
	return string(s) == pattern || subject.Match(pattern, s)
}

// divertStray acks or retries the current message of a receiver, if the program must not get it.
func (r *streamReader) divertStray(from *receiver) (isDiverted bool) {
	msgSubject, _, _, _ := from.block.parts(from.index)
	if !r.isStray(msgSubject) {
		return false
	}
	switch r.strayAction(string(msgSubject), from.delivery.StreamSeq) {
	case jsclient.PassStray:
		return false
	case jsclient.AckStray:
		r.mode.ack(from)
	case jsclient.ReportStray:
		r.mode.retry(from, reportedStrayDelay)
	case jsclient.RestartStray:
		r.restartConsumer()
		wait.Signal(r.wake)
		r.mode.retry(from, strayDelay)
	case jsclient.RetryStray:
		r.mode.retry(from, strayDelay)
	}
	return true
}

func (r *streamReader) strayAction(msgSubject string, seq uint64) jsclient.StrayAction {
	r.mu.Lock()
	known := r.strays
	r.mu.Unlock()
	switch {
	case seq <= known.storedAtStart && jsapi.Covers(known.filters, msgSubject):
		return jsclient.PassStray
	case !r.isReading():
		return jsclient.RetryStray
	case time.Since(known.reportedAt) < reportedStrayDelay/2: // Workers may have a thousand of them
		return jsclient.ReportStray
	}
	action := jsclient.RetryStray
	r.withNewInbox(func(source *jsclient.Source, caller jsclient.Caller) {
		caller.IsQuiet = true
		stream, consumer, err := r.requestForStray(source, caller)
		switch {
		case err == nil:
			action = jsclient.JudgeStray(msgSubject, seq, stream, consumer)
		case !isTemporary(err): // the start reports it
			action = jsclient.RestartStray
		}
	})
	if action == jsclient.ReportStray {
		r.reportStray(msgSubject, seq)
	}
	return action
}

func (r *streamReader) requestForStray(
	source *jsclient.Source, caller jsclient.Caller,
) (*jsapi.Stream, *jsapi.Consumer, error) {
	stream, err := source.StreamInfo(r.ctx, caller, r.StreamName())
	if err != nil {
		return nil, nil, err
	}
	if stream.Config.DeletesAcked() && stream.State.HasFewHoles() {
		stream, err = source.StreamHoles(r.ctx, caller, r.StreamName())
		if err != nil {
			return nil, nil, err
		}
	}
	consumer, err := source.DurableInfo(r.ctx, caller, r.StreamName())
	return stream, consumer, err
}

func (r *streamReader) reportStray(msgSubject string, seq uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	now := time.Now()
	if r.strays.lastingErr(now) == nil {
		r.strays.err = r.newObstacle(fmt.Errorf("consumer %s has unacked messages from an earlier "+
			"filter, such as message %d on %s, and an ack could delete them; publish them again if "+
			"they are needed, and remove them from stream %s", r.opts.durable, seq, msgSubject, r.stream))
		r.emit(EventStalled, r.strays.err)
	}
	r.strays.reportedAt = now
}
