package jetstream

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"time"

	"vigil/broker/internal/archive"
	"vigil/broker/jetstream/internal/api"
	"vigil/internal/wire"
)

// restore receives the archive of a stream from a client, in chunks. Each chunk is a request, which is
// answered when the chunk is decoded. An empty chunk ends the archive, and its answer is the result.
type restore struct {
	transfer
	config api.StreamConfig
	// draft and decoder are nil before the first chunk, and after an error. decoded is set after
	// the end of the archive.
	draft   *draft
	decoder *archive.Decoder
	decoded bool
	// err is the answer to all further chunks.
	err *api.Error

	// chunks has the unanswered chunks. decoding is set if the decoder has the first one.
	chunks   []restoreChunk
	decoding bool
	// queued is the memory for chunks, and received the length of all chunks so far, in bytes.
	queued   int
	received int64
	// deadline is the time at which the restore stops waiting for a chunk.
	deadline int64
}

type restoreChunk struct{ data, reply []byte }

// memory returns the approximate memory for the chunk, in bytes.
func (c restoreChunk) memory() int { return len(c.data) + len(c.reply) + 64 }

const (
	// maxQueuedChunks limits the chunks that a client sends without waiting for the answers, in bytes.
	maxQueuedChunks = 32 << 20
	// While the store has maxRestoreStaged bytes to commit, a restore waits, and looks again every
	// commitInterval. The publishers of other streams wait for the same commit.
	maxRestoreStaged, commitInterval = 512 << 10, time.Millisecond
)

var errRestoreExists = api.Errorf(400, 10130, "stream name already in use, cannot restore")

// errRestore returns the answer for a restore that has failed.
func errRestore(err error) *api.Error {
	if known, ok := err.(*api.Error); ok { // not if it is wrapped: the outer text names the consumer
		return known
	}
	return api.Errorf(500, 10062, "restore failed: %v", err)
}

// parseRestore returns the configuration in a request for a restore.
func (e *engine) parseRestore(r *api.Request) (api.StreamConfig, *api.Error) {
	var request struct {
		Config api.StreamRequest `json:"config"`
		State  json.RawMessage   `json:"state"` // the archive has it, too
	}
	if err := r.ParseTransfer(&request); err != nil {
		return api.StreamConfig{}, err
	}
	if request.Config.Name == "" {
		request.Config.Name = r.Names[0]
	}
	if request.Config.Name != r.Names[0] || len(r.Names) > 1 {
		return api.StreamConfig{}, api.ErrNameMismatch
	}
	return e.checkedConfig(&request.Config)
}

func (e *engine) streamRestore(r *api.Request) (any, *api.Error) {
	config, err := e.parseRestore(r)
	if err != nil {
		return nil, err
	}
	if e.streams[config.Name] != nil || e.isBeingRestored(config.Name) {
		return nil, errRestoreExists
	}
	if err := e.checkNewStream(&config); err != nil {
		return nil, err
	}
	if len(e.transfers) >= maxTransfers {
		return nil, api.Errorf(500, 10062, "restore failed: %d backups and restores are in progress", maxTransfers)
	}
	x := &restore{config: config, deadline: e.clock.In(transferTimeout)}
	subject := "$JS.SNAPSHOT.RESTORE." + config.Name + "." + e.randomName()
	x.transfer = transfer{engine: e, event: "RESTORE", streamName: config.Name, unsubscribe: e.listen(subject, x.handleChunk), release: x.discard}
	x.start(x.step)
	x.advise("CREATE", "restore_create", nil)
	return struct {
		api.Head
		Subject string `json:"deliver_subject"`
	}{api.NewHead(r.Kind), subject}, nil
}

func (x *restore) handleChunk(op *wire.Op) {
	if len(op.Reply) == 0 {
		x.fail(errors.New("each chunk requires a reply subject"))
		x.finish()
		return
	}
	if x.queued > maxQueuedChunks {
		x.fail(errors.New("too many chunks at a time: wait for the answers"))
		x.refuse(op.Reply)
		return
	}
	c := restoreChunk{bytes.Clone(op.Payload()), bytes.Clone(op.Reply)}
	x.chunks = append(x.chunks, c)
	x.queued += c.memory()
	x.received += int64(len(c.data))
	x.wake()
}

// step works on the first chunk. It returns the time of its next call.
func (x *restore) step() (next int64) {
	e := x.engine
	switch {
	case len(x.chunks) == 0 && e.clock.Now < x.deadline:
		return x.deadline
	case len(x.chunks) == 0:
		x.fail(errors.New("the client has stopped sending chunks"))
		return x.finish()
	case x.err == nil && x.config.Storage == api.StorageFile && e.disk != nil && e.disk.StagedBytes() >= maxRestoreStaged:
		return e.clock.In(commitInterval)
	}
	c := x.chunks[0]
	if x.err == nil {
		done, err := x.process(c.data)
		if err != nil {
			x.fail(err)
		} else if !done {
			return e.clock.Now
		}
	}
	x.chunks[0], x.chunks = restoreChunk{}, x.chunks[1:]
	x.queued -= c.memory()
	x.decoding, x.deadline = false, e.clock.In(transferTimeout)
	if len(c.data) == 0 && x.err == nil {
		x.complete(c.reply)
	}
	if x.err != nil {
		x.refuse(c.reply)
	} else if len(c.data) > 0 {
		e.out.Respond(c.reply, nil, nil)
	}
	if len(c.data) == 0 {
		return x.finish()
	}
	return e.clock.Now
}

// process does one step for a chunk. It reports whether the chunk can be answered.
func (x *restore) process(chunk []byte) (done bool, err error) {
	e := x.engine
	if x.draft == nil {
		if x.draft, err = e.newDraft(x.config); err != nil {
			return false, err
		}
		x.decoder = archive.NewDecoder(x.draft, x.streamName, e.maxPayload())
	}
	x.draft.budget = e.meter.Step()
	switch {
	case x.draft.isLost():
		return false, api.ErrUnavailable
	case x.decoded && len(chunk) > 0: // data after the end of the archive is ignored
		return true, nil
	case x.decoded: // the empty last chunk is answered when the draft is complete
		return x.draft.finish(), nil
	case !x.decoding:
		x.decoder.Feed(chunk)
		x.decoding = true
	}
	if status := x.decoder.Step(); status != archive.Done {
		return status == archive.NeedsInput, nil
	}
	summary, err := x.decoder.Result()
	if err == nil {
		x.decoded = true
		x.draft.endMessages(summary)
	}
	return false, err
}

// complete makes the draft a stream, and sends the last answer. If that fails, it sets x.err.
func (x *restore) complete(reply []byte) {
	e := x.engine
	if err := e.checkNewStream(&x.config); err != nil { // there may be other streams now
		x.fail(err)
		return
	}
	if err := x.draft.memory.checkAgain(); err != nil {
		x.fail(err)
		return
	}
	s := x.draft.publish()
	x.draft = nil
	e.adviseStream(s, "CREATED", "create")
	e.out.JSON(reply, api.StreamResponse{Head: api.NewHead("stream_create"), StreamInfo: s.info()})
}

// fail removes everything that was restored so far. It does nothing after an earlier error.
func (x *restore) fail(err error) {
	if x.err == nil {
		x.err = errRestore(err)
		x.logFailure("the restore of a stream has failed", err.Error())
		x.discard()
	}
}

// refuse answers a chunk with x.err.
func (x *restore) refuse(reply []byte) {
	x.engine.answer(&api.Request{Kind: "stream_create", Reply: reply}, nil, x.err)
}

func (x *restore) discard() {
	if x.decoder != nil {
		x.decoder.Close()
	}
	if x.draft != nil {
		x.draft.remove()
	}
	x.decoder, x.draft = nil, nil
}

func (x *restore) finish() (never int64) {
	x.end()
	x.advise("COMPLETE", "restore_complete", map[string]any{"bytes": x.received})
	return math.MaxInt64
}
