package publisher

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"vigil/internal/client"
	"vigil/internal/jsapi"
	"vigil/internal/wire"
)

// streamFinder looks up the streams that hold a subject, for Config.NeedReceiver, and adds them to Publisher.streams. Its
// answers arrive on the subscription of receiverCheck, because an account may allow only one.
type streamFinder struct {
	// Fixed after construction.
	p      *Publisher
	prefix string // start of the reply subjects

	// Used only by the goroutine in find.
	hasGivenUp  bool // the latest lookup has ended with errLookupFailed
	hasAnswered bool // STREAM.NAMES has had an answer, even if it was an error

	mu sync.Mutex

	// Guarded by mu.
	last    uint64 // number of the last request
	byReply map[string]openRequest
}

// maxParallelInfos limits the requests for streams that wait for their answers at the same time.
const maxParallelInfos = 32

// compareNamesAfter is the time after which the client may move to a server because it answers STREAM.NAMES. Until the end
// of an election, only an old leader that is cut off answers it. Messages to plain subscribers would be lost there.
const compareNamesAfter = 8 * time.Second

var (
	errNoAPI        = errors.New("the server has no JetStream API for this user")
	errLookupFailed = errors.New("JetStream does not answer whether a stream holds the subject; a confirmation by the server counts as a receipt; call EnsureStream or Store first")
	errLookupEnded  = errors.New("the connection was lost, or acks have made the lookup unnecessary")
	errLookupLate   = errors.New("JetStream has not answered yet whether a stream holds the subject")
)

// find looks up the streams with a subject that matches filter. The error is errNoAPI, errLookupFailed, or
// errLookupEnded. Calls must not overlap.
//
// In a cluster, find outlasts an election. It does not wait longer, and only once in an outage: messages to plain
// subscribers must not depend on JetStream.
func (f *streamFinder) find(filter string, isNeeded func() bool) error {
	cl, began := f.p.client, time.Now()
	for attempt := 0; ; attempt++ {
		failed, err := f.listStreams(filter)
		refusal, isRefusal := errors.AsType[*jsapi.Error](err)
		_, isInterrupted := errors.AsType[*InterruptedError](err)
		isNamed := failed.stream != "" // so there is an API, even if it is that of another server
		isAway := isRefusal && jsapi.IsTemporary(refusal) || errors.Is(err, client.ErrOverdue) && (isNamed || cl.HasJetStream())
		isLast := f.hasGivenUp || !cl.HasPeers() || time.Since(began) >= jsapi.ElectionTimeout
		switch {
		case err == nil:
			if attempt > 0 {
				cl.JetStreamBack()
			}
			f.hasGivenUp = false
			return nil
		case isInterrupted || errors.Is(err, client.ErrReplaced) || cl.Err() != nil:
			return errLookupEnded
		case errors.Is(err, ErrNoResponders) && cl.HasJetStream(): // it may be starting
			return errLookupFailed
		case !isAway:
			return errNoAPI
		case !isNeeded():
			return errLookupEnded
		case isLast && isNamed && !strings.HasSuffix(filter, ">"): // the stream is silent, but holds this subject
			f.p.streams.addListed(f.p.namedStream(failed.stream), filter)
			return nil
		case f.hasGivenUp && !f.hasAnswered: // nats-server never answers an account with leaf nodes and no JetStream
			return errNoAPI
		case f.hasGivenUp:
			return errLookupFailed
		case isLast:
			f.hasGivenUp = true
			cl.EmitOpen(Event{Kind: EventStoreDelayed, At: time.Now(), Subject: filter, Err: errLookupFailed})
			return errLookupFailed
		}
		if isNamed || time.Since(began) >= compareNamesAfter {
			cl.JetStreamAway(f.p.domain.Address(failed.subject), failed.body, jsapi.ServedSince(began))
		}
		f.p.emitDelayed(filter, errLookupLate)
		select {
		case <-time.After(storeRetryWait):
		case <-cl.Done():
		}
	}
}

// apiRequest is a request to the JetStream API.
type apiRequest struct {
	subject string
	body    []byte
	stream  string // empty for STREAM.NAMES
}

// listStreams makes one attempt for find. It does not use STREAM.LIST, which fewer users may request.
func (f *streamFinder) listStreams(filter string) (failed apiRequest, err error) {
	var names []string
	for {
		body, _ := json.Marshal(namesRequest{Subject: filter, Offset: len(names)}) // strings and integers cause no error
		var page struct {
			jsapi.Names
			Total int `json:"total"`
		}
		data, err := f.request(jsapi.StreamNames, body)
		if err == nil {
			f.hasAnswered = true
			err = jsapi.Decode(data, &page)
		}
		if err != nil {
			return apiRequest{subject: jsapi.StreamNames, body: body}, err
		}
		names = append(names, page.Streams...)
		if len(page.Streams) == 0 || len(names) >= page.Total {
			return f.addStreams(names)
		}
	}
}

// addStreams calls addStream for each name, and returns the first failure. A silent stream must not hide the others, so it
// stops only if a whole batch fails.
func (f *streamFinder) addStreams(names []string) (failed apiRequest, err error) {
	for batch := range slices.Chunk(names, maxParallelInfos) {
		errs := make([]error, len(batch))
		var calls sync.WaitGroup
		for i, name := range batch {
			calls.Go(func() { errs[i] = f.addStream(name) })
		}
		calls.Wait()
		for i, name := range batch {
			if err == nil && errs[i] != nil {
				failed, err = apiRequest{subject: jsapi.StreamInfoOf(name), stream: name}, errs[i]
			}
		}
		if !slices.Contains(errs, nil) {
			break
		}
	}
	return failed, err
}

// addStream requests and records the subjects of a stream. It skips a stream that the user may not see, and one that
// sends no acks.
func (f *streamFinder) addStream(name string) error {
	if err := jsapi.CheckStreamName(name); err != nil { // it becomes a part of the control line
		return err
	}
	data, err := f.request(jsapi.StreamInfoOf(name), nil)
	if _, isForbidden := errors.AsType[*PermissionError](err); isForbidden {
		return nil
	}
	if err != nil {
		return err
	}
	err = f.p.recordInfo(f.p.namedStream(name), data)
	if refusal, ok := errors.AsType[*jsapi.Error](err); ok && !jsapi.IsTemporary(refusal) {
		return nil
	}
	return err
}

// request sends a request to the API, and returns the answer.
func (f *streamFinder) request(subject string, request []byte) ([]byte, error) {
	cl := f.p.client
	subject = f.p.domain.Address(subject)
	result := make(chan answer, 1)
	reply := f.register(openRequest{subject: subject, result: result})
	defer f.finish(reply, answer{})

	timeout := quickLookupTimeout // a subscriber to ">" prevents the status "no responders"
	if cl.HasJetStream() {
		timeout = storeTimeout
	}
	ctx, cancel := cl.WithAnswerTimeout(context.Background(), timeout)
	defer cancel()
	if err := cl.SendOptional(subject, reply, request); err != nil {
		return nil, err
	}
	select {
	case a := <-result:
		if a.err != nil {
			return nil, a.err
		}
		return a.msg.Data, nil
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	case <-cl.Done():
		return nil, cl.Err()
	}
}

// register adds a request and returns its reply subject.
func (f *streamFinder) register(req openRequest) (reply string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.last++
	reply = f.prefix + strconv.FormatUint(f.last, 36)
	f.byReply[reply] = req
	return reply
}

// finish ends a request, unless it has ended.
func (f *streamFinder) finish(reply string, a answer) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if req, isOpen := f.byReply[reply]; isOpen {
		delete(f.byReply, reply)
		req.result <- a // does not block: the channel has a buffer
	}
}

// receive is called by the connection's reader for each answer.
func (f *streamFinder) receive(op *wire.Op) {
	reply := string(op.Subject)
	f.finish(reply, answerOf(op, reply))
}

// onRefused fails the requests to a forbidden subject.
func (f *streamFinder) onRefused(e *PermissionError) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for reply, req := range f.byReply {
		if req.subject == e.Subject {
			delete(f.byReply, reply)
			req.result <- answer{err: e} // as in finish
		}
	}
}
