package publisher

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"time"

	"vigil/internal/client/clienterr"
	"vigil/internal/client/jsapi"
)

// Stored is the place of a message in a stream.
type Stored struct {
	Stream   string
	Sequence uint64 // number of the message in the stream, from 1
}

// Times for Store, which sends a message again if no answer arrives.
const (
	storeTimeout   = 2 * time.Second        // for the answer to one attempt
	storeRetryWait = 250 * time.Millisecond // between two attempts
	// If the broker reports "no responders" for as long as noStreamAfter, Store returns ErrNoStream. But a cluster
	// also reports "no responders" while it elects a leader, for up to 9 s. So if the account may not ask the
	// JetStream API whether there is a stream, Store waits for electionTime.
	noStreamAfter = time.Second
	electionTime  = 15 * time.Second
)

// Store publishes data to a subject that a stream holds, and returns when the stream has stored it. Give ctx a
// deadline. Many goroutines may call it at the same time.
//
// If no answer arrives, for example because the connection is lost, the message is sent again. It has a Nats-Msg-Id
// header, so the stream keeps only one copy if both arrive within its duplicate window, usually 2 min. Store returns
// an error that wraps ErrNoStream if there is no stream.
func (p *Publisher) Store(ctx context.Context, subject string, data []byte) (Stored, error) {
	return p.StoreMsg(ctx, &Msg{Subject: subject, Data: data})
}

// StoreMsg does the same as Store, for a message with a header. It does not use m.Reply.
func (p *Publisher) StoreMsg(ctx context.Context, m *Msg) (Stored, error) {
	withID := &Msg{Subject: m.Subject, Header: maps.Clone(m.Header), Data: m.Data}
	if withID.Header.Get(idHeader) == "" {
		if withID.Header == nil {
			withID.Header = make(Header, 1)
		}
		withID.Header.Set(idHeader, p.ids.text())
	}
	var last error              // the last error that a stream or JetStream has sent
	noStreamSince := time.Now() // since then, the broker has reported only "no responders"
	for {
		s, err := p.tryStore(ctx, withID)
		answer, isAnswer := errors.AsType[*jsapi.Error](err)
		if isAnswer {
			last = err
		}
		switch {
		case err == nil:
			return s, nil
		case ctx.Err() != nil && last != nil:
			return Stored{}, fmt.Errorf("publisher: store %s: %w; the last answer was: %w", m.Subject, ctx.Err(), last)
		case ctx.Err() != nil:
			return Stored{}, fmt.Errorf("publisher: store %s: %w", m.Subject, ctx.Err())
		case errors.Is(err, ErrNoResponders):
			if time.Since(noStreamSince) >= p.noStreamTimeout(ctx, m.Subject) {
				return Stored{}, fmt.Errorf("publisher: store %s: %w; add one, for example: nats stream add NAME --subjects '%s'", m.Subject, ErrNoStream, m.Subject)
			}
		case errors.Is(err, context.DeadlineExceeded), isAnswer && isTemporary(answer):
			// There may be a stream after all, so the wait for ErrNoStream starts again.
			noStreamSince = time.Now()
		default:
			return Stored{}, clienterr.Doing("publisher", "store "+m.Subject, err)
		}
		select {
		case <-time.After(storeRetryWait):
		case <-ctx.Done():
		}
	}
}

// noStreamTimeout returns how long the broker must report "no responders" before Store returns ErrNoStream. It asks
// the JetStream API which stream holds the subject. If there is no such stream, the result is 0.
func (p *Publisher) noStreamTimeout(ctx context.Context, subject string) time.Duration {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	request, err := json.Marshal(map[string]string{"subject": subject})
	if err != nil {
		return noStreamAfter
	}
	reply, err := p.Request(ctx, jsapi.StreamNames, request)
	if _, refused := errors.AsType[*PermissionError](err); refused {
		return electionTime
	}
	if errors.Is(err, ErrNoResponders) {
		return noStreamAfter
	}
	var names jsapi.Names
	if err == nil {
		err = jsapi.Decode(reply.Data, &names)
	}
	noStream := err == nil && len(names.Streams) == 0
	if noStream || jsapi.Is(err, jsapi.ErrNotEnabled, jsapi.ErrDisabled) {
		return 0
	}
	return math.MaxInt64 // a stream exists, or the cluster is electing a leader: try until ctx ends
}

// tryStore publishes the message once, and waits for the answer of the stream.
func (p *Publisher) tryStore(ctx context.Context, m *Msg) (s Stored, err error) {
	ctx, cancel := context.WithTimeout(ctx, storeTimeout)
	defer cancel()
	reply, err := p.RequestMsg(ctx, m)
	if err != nil {
		return s, err
	}
	var answer jsapi.Stored
	if err := jsapi.Decode(reply.Data, &answer); err != nil {
		return s, err
	}
	if answer.Stream == "" {
		return s, fmt.Errorf("the answer %.60q is not that of a stream", reply.Data)
	}
	return Stored{Stream: answer.Stream, Sequence: answer.Seq}, nil
}
