package jetstream

import (
	"cmp"
	"fmt"
	"math"
	"strings"
	"time"

	"vigil/broker/internal/archive"
	"vigil/broker/internal/service"
	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/consumer"
	"vigil/broker/jetstream/internal/output"
	"vigil/internal/subject"
	"vigil/internal/wire"
)

// backup sends the archive of a stream to a client, in chunks. The archive has the messages and
// consumers as they were at the time of the request, see Export.
type backup struct {
	transfer
	stream *stream
	// The archive does not have these consumers yet, nor the view's messages from nextSeq to lastSeq.
	consumers        []consumer.Export
	view             *store.View
	nextSeq, lastSeq uint64
	writer           *archive.Writer
	complete         bool // the writer has the end of the archive

	target []byte // the client's subject
	// hadListener is set once target had a subscription without wildcards. One with wildcards does not
	// show that the client is ready: the nats tool has one for all its inboxes.
	hadListener bool
	ackPrefix   string
	chunkSize   int
	// At most window chunks may be unacked.
	window, unacked, sent int
	// deadline is the time at which the backup stops waiting for a subscriber or an ack.
	deadline int64
}

const (
	// The defaults and limits for the sizes of chunks and of the window are nats-server's.
	minChunk, defaultChunk, maxChunk   = 1 << 10, 128 << 10, 1 << 20
	defaultChunkWindow, maxChunkWindow = 8 << 20, 32 << 20
	// A client may subscribe after it has the answer. The backup waits for subscriberTimeout, and looks
	// for the subscription every subscriberInterval.
	subscriberTimeout, subscriberInterval = 2 * time.Second, 5 * time.Millisecond
	// compressWork is the work to compress a message, as a multiple of the work to examine it.
	compressWork = 16
)

func (e *engine) streamSnapshot(r *api.Request) (any, *api.Error) {
	var request struct {
		Target      string `json:"deliver_subject"`
		NoConsumers bool   `json:"no_consumers"`
		ChunkSize   int    `json:"chunk_size"`
		WindowSize  int    `json:"window_size"`
		Check       bool   `json:"jsck"` // the store always checks the messages that it reads
	}
	if err := r.ParseTransfer(&request); err != nil {
		return nil, err
	}
	s, err := e.stream(r)
	switch {
	case err != nil:
		return nil, err
	case !subject.ValidPublish(request.Target) || len(request.Target) > wire.DefaultMaxControlLine:
		return nil, api.Errorf(400, 10015, "deliver subject not valid")
	case len(e.transfers) >= maxTransfers:
		return nil, api.Errorf(500, 10064, "snapshot failed: %d backups and restores are in progress", maxTransfers)
	}
	state := s.info().State
	b := &backup{stream: s, view: s.stored.View(), nextSeq: max(state.FirstSeq, 1), lastSeq: state.LastSeq,
		target: []byte(request.Target), ackPrefix: "$JS.SNAPSHOT.ACK." + s.config.Name + "." + e.randomName(), deadline: e.clock.In(subscriberTimeout)}
	b.chunkSize = min(max(cmp.Or(request.ChunkSize, defaultChunk), minChunk), maxChunk)
	b.window = max(min(cmp.Or(request.WindowSize, defaultChunkWindow), maxChunkWindow)/b.chunkSize, 1)
	if !request.NoConsumers {
		b.addConsumers()
	}
	archived := state
	archived.Consumers = len(b.consumers)
	b.writer = archive.NewWriter(api.Encode(archived), e.clock.Wall())
	b.transfer = transfer{engine: e, event: "SNAPSHOT", streamName: s.config.Name, unsubscribe: e.listen(b.ackPrefix+".>", b.handleAck), release: b.view.Close}
	b.start(b.step)
	b.advise("CREATE", "snapshot_create", map[string]any{"state": state})
	return struct {
		api.Head
		Config api.StreamConfig    `json:"config"`
		State  service.StreamState `json:"state"`
	}{api.NewHead(r.Kind), s.config, state}, nil
}

// addConsumers records the state of all consumers that clients can list. It encodes the first ones, so that a small
// backup has the exact deliveries and deadlines.
func (b *backup) addConsumers() {
	listed := b.stream.consumers.listed()
	b.consumers = make([]consumer.Export, len(listed))
	for i, c := range listed {
		b.consumers[i] = c.BeginExport(c.created)
	}
	for i, budget := 0, b.stream.meter.Step(); i < len(b.consumers) && !budget.Spent(); i++ {
		b.consumers[i].Collect(budget)
	}
}

func (b *backup) handleAck(*wire.Op) {
	b.unacked = max(b.unacked-1, 0)
	b.wake()
}

// step adds to the archive, or sends some chunks. It returns the time of its next call.
func (b *backup) step() (next int64) {
	e := b.engine
	listens := e.findListener(b.target, "", false) != 0
	b.hadListener = b.hadListener || listens
	switch {
	case e.streams[b.streamName] != b.stream:
		return b.fail(500, "the stream was deleted, or its store has failed")
	case !b.hadListener && b.sent == 0 && e.clock.Now < b.deadline:
		return e.clock.In(subscriberInterval)
	case !listens && (b.hadListener || e.findSubscriber(b.target, false) == 0):
		return b.fail(408, "No Interest")
	case b.unacked >= b.window && e.clock.Now < b.deadline:
		return b.deadline
	case b.unacked >= b.window:
		return b.fail(408, "No Flow Response")
	case b.writer.Len() >= b.chunkSize:
		b.sendChunks()
	case b.complete:
		if b.writer.Len() > 0 {
			e.out.Respond(b.target, nil, b.writer.Take(b.chunkSize))
		}
		return b.finish("204", nil)
	default:
		if err := b.write(); err != nil {
			return b.fail(500, err.Error())
		}
	}
	return e.clock.Now
}

// sendChunks sends the complete chunks that fit into the window.
func (b *backup) sendChunks() {
	e := b.engine
	for budget := e.meter.Step(); !budget.Spent() && b.writer.Len() >= b.chunkSize && b.unacked < b.window; e.meter.Add(b.chunkSize / output.BytesPerWork) {
		b.sent++
		b.unacked++
		e.out.Message(b.target, b.target, fmt.Appendf(nil, "%s.%d.%d", b.ackPrefix, b.chunkSize, b.sent), nil, b.writer.Take(b.chunkSize))
	}
	b.deadline = e.clock.In(transferTimeout)
}

// write adds a part of a consumer, or some messages, to the archive.
func (b *backup) write() error {
	if len(b.consumers) > 0 {
		if b.consumers[0].Write(b.writer, b.engine.meter.Step()) {
			b.consumers[0], b.consumers = consumer.Export{}, b.consumers[1:]
		}
		return nil
	}
	for budget := b.engine.meter.Step(); b.nextSeq <= b.lastSeq; {
		m, found, next, err := b.view.Next(b.nextSeq)
		if b.nextSeq = next; !found {
			return err
		}
		b.writer.Message((*archive.Message)(&m))
		b.engine.meter.Add(compressWork * m.Work())
		if budget.Spent() {
			return nil
		}
	}
	b.writer.End()
	b.complete = true
	return nil
}

// fail ends the backup with an error status.
func (b *backup) fail(code int, cause string) (never int64) {
	b.logFailure("the backup of a stream has failed", cause)
	if code == 408 {
		return b.finish("408 "+cause, map[string]any{"error": strings.ToLower(cause)})
	}
	return b.finish(fmt.Sprint(code, " ", cause), map[string]any{"error": cause})
}

// finish sends the empty message that ends a backup. more has further fields for the advisory.
func (b *backup) finish(status string, more map[string]any) (never int64) {
	b.engine.out.Status(b.target, status, "")
	b.end()
	b.advise("COMPLETE", "snapshot_complete", more)
	return math.MaxInt64
}
