package subscriber

import (
	"fmt"
	"log/slog"

	"vigil/internal/jsapi"
)

// logCreated logs the creation of a durable consumer. A consumer is deleted with its stream, so the
// client cannot distinguish a first run from one that has lost its position. The user can.
func (r *streamReader) logCreated(stream *jsapi.Stream, consumer *jsapi.Consumer) {
	if r.logger == nil {
		return
	}
	first := consumer.Delivered.Stream + 1
	text := fmt.Sprintf("created the consumer %s of stream %s; it starts at sequence %d",
		consumer.Name, stream.Config.Name, first)
	r.logger.LogAttrs(r.ctx, slog.LevelInfo, "consumer created",
		slog.String("text", text),
		slog.String("stream", stream.Config.Name),
		slog.String("consumer", consumer.Name),
		slog.Uint64("first_sequence", first))
}

// logStarted logs which consumer the subscription reads from now on.
func (r *streamReader) logStarted(consumer *jsapi.Consumer) {
	if r.logger == nil {
		return
	}
	r.logger.LogAttrs(r.ctx, slog.LevelDebug, "consumer started",
		slog.String("subject", r.sub.subject),
		slog.String("stream", r.StreamName()),
		slog.String("consumer", consumer.Name))
}
