package jsclient

import (
	"context"
	"time"

	"vigil/internal/protocol/jsapi"
	"vigil/subscriber/internal/position"
)

// This file has the requests that look up a place in a stream. Each is sent only once: a reader must also work with a
// login or an import that lacks it.

// lookupInactive ends the consumer of StartAt if the login may not delete it.
const lookupInactive = 5 * time.Second

// Message requests the message with this sequence. The result is zero if the stream lacks it.
func (s *Source) Message(ctx context.Context, caller Caller, stream string, seq uint64) (jsapi.Message, error) {
	return s.getMessage(ctx, caller, stream, jsapi.GetMessage{Seq: seq})
}

// FirstMessageFrom is like Message, for the first message that was stored at t or later.
func (s *Source) FirstMessageFrom(
	ctx context.Context, caller Caller, stream string, t time.Time,
) (jsapi.Message, error) {
	return s.getMessage(ctx, caller, stream, jsapi.GetMessage{NextFor: ">", StartTime: t.UTC()})
}

func (s *Source) getMessage(
	ctx context.Context, caller Caller, stream string, request jsapi.GetMessage,
) (jsapi.Message, error) {
	caller.IsOptional, caller.IsQuiet = true, true
	var answer struct {
		Message jsapi.Message `json:"message"`
	}
	err := s.Client.request(ctx, caller, jsapi.MessageOf(stream), request, &answer)
	if jsapi.Is(err, jsapi.ErrNoMessage) {
		return jsapi.Message{}, nil
	}
	return answer.Message, err
}

// StartAt returns the place of a time in the stream, without a download of any message: it creates a consumer with
// that start, and deletes it. A work queue refuses that consumer.
func (s *Source) StartAt(ctx context.Context, caller Caller, stream *jsapi.Stream, t time.Time) (position.TimePlace, error) {
	caller.IsOptional, caller.IsQuiet = true, true
	config := jsapi.ConsumerConfig{DeliverPolicy: jsapi.DeliverTime, StartTime: new(t.UTC()), InactiveThreshold: lookupInactive}
	made, err := s.createEphemeral(ctx, caller, stream, config)
	if err != nil {
		return position.TimePlace{}, err
	}
	s.Client.conn.MarkOptional(s.Client.apiSubject(jsapi.DeleteConsumer(stream.Config.Name, made.Name)))
	s.Client.DeleteConsumer(stream.Config.Name, made.Name)
	if !made.ShowsPosition() {
		return position.TimePlace{}, nil
	}
	return position.TimePlace{Seq: made.Delivered.Stream + 1, HasMessage: made.NumPending > 0}, nil
}
