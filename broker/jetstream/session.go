package jetstream

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"net"
	"os"
	"runtime"
	"sync"
	"time"

	"vigil/broker/internal/store"
	"vigil/internal/wire"
)

// session is one run of the service: an open store, and a connection to the broker for each
// account. It has these goroutines:
//
//   - readLoop, one for each connection, reads from the broker.
//   - run passes the data to the engines, and collects their changes and output.
//   - commitLoop commits the changes, and then sends the output. It handles one job at a time.
type session struct {
	service *streamService
	shared  sharedState
	dir     *store.Directory // nil if there are only streams in memory
	conns   []*accountConn

	// inputs has the data that was read from the broker.
	inputs chan input
	// run sends batches to commitLoop in commitJobs. commitLoop sends the results back in
	// commitResults.
	commitJobs    chan commitJob
	commitResults chan commitResult
	done          chan struct{} // closed when run ends
	goroutines    sync.WaitGroup

	// Only run uses the following fields. committing is set while commitLoop has a job.
	committing      bool
	committingBytes int // length of that job's batch
	lastCommit      time.Time
	freeOutputs     []connOutput // the output slice of the last job, for reuse
	// maxStaged limits the bytes of changes that are staged: made in memory, and not yet passed to
	// commitLoop. With more, publishers wait.
	maxStaged int
	// reopenAt is the earliest time for the next attempt to open a broken store.
	reopenAt time.Time
}

// accountConn is the connection to the broker for one account.
type accountConn struct {
	engine *engine
	conn   net.Conn
	parser wire.Parser
	// partial is the start of a protocol operation whose end has not arrived yet.
	partial []byte
	// freeBuffers has the buffers that readLoop can read into. run puts them back after it has
	// handled the data.
	freeBuffers chan []byte
	spareOutput []byte // buffer for the engine's next output
}

// input is the data of one read. b is nil if the connection was closed.
type input struct {
	conn *accountConn
	b    []byte
}

// commitJob is a batch of changes to commit, and the output to send after the commit. The batch is
// nil if there is only output.
type commitJob struct {
	batch *store.Batch
	out   []connOutput
}

// connOutput is output that must be sent on a connection.
type connOutput struct {
	conn *accountConn
	b    []byte
}

// commitResult is the result of a job. err is the error of the commit or of sending the output. out
// returns the job's output buffers for reuse.
type commitResult struct {
	err error
	out []connOutput
}

const (
	readSize  = 64 << 10 // size of a read buffer, in bytes
	readAhead = 4        // number of read buffers for each connection
	// maxCommitDelay is the longest time that changes wait for a commit if they are not urgent.
	maxCommitDelay = time.Second
)

// newSession opens the store and connects to the broker. When it returns, all subscriptions are in
// effect.
func (s *streamService) newSession() (*session, error) {
	sess := &session{service: s, shared: sharedState{memory: s.memory, usageLimit: s.usageLimit(), warn: s.log.Warn, maxPayload: s.access.MaxPayload}, maxStaged: defaultMaxStaged, inputs: make(chan input, 1),
		commitJobs: make(chan commitJob, 1), commitResults: make(chan commitResult, 1), done: make(chan struct{}), lastCommit: time.Now()}
	err := sess.open()
	for _, account := range s.accounts {
		if err == nil {
			err = sess.addAccount(account)
		}
	}
	if err != nil {
		return nil, errors.Join(err, sess.close())
	}
	return sess, nil
}

// open opens the store on disk. It does nothing if there are only streams in memory.
func (s *session) open() error {
	path := s.service.path()
	if path == "" {
		return nil
	}
	if _, err := os.Stat(path); s.service.cfg.MaxDisk < 0 && errors.Is(err, fs.ErrNotExist) {
		return nil // there are no streams on disk, and none can be created
	}
	dir, err := store.Dir(path)
	if err != nil {
		return err
	}
	s.dir = dir
	s.shared.takeSpace = s.takeSpace
	if err = s.openStore(); err == nil {
		s.service.logIgnoredStreams(s.shared.disk)
	}
	return err
}

func (s *session) openStore() error {
	disk, err := store.Open(s.storeConfig())
	if err == nil {
		s.shared.disk = disk
	}
	return err
}

// storeConfig returns the configuration of the store. Its files are smaller on a small disk.
func (s *session) storeConfig() store.Config {
	cfg := store.Config{FS: s.dir, Damaged: s.service.damaged, JournalSize: s.service.journalSize}
	cfg.CompactionFailed = func(storedName string, err error) {
		account, stream := splitStoredName(storedName)
		s.service.log.Warn("cannot compact a file of a stream: its deleted messages still use disk space", "error", err, "stream", stream, "account", account)
	}
	if size := s.service.diskGuard.space(s.service.path()).Size; size > 0 && cfg.JournalSize == 0 {
		cfg.JournalSize = int(journalSize(size))
		cfg.SegmentSize = cfg.JournalSize / segmentPart
		s.maxStaged = min(defaultMaxStaged, cfg.JournalSize)
	}
	return cfg
}

// addAccount restores an account's streams and connects to the broker.
func (s *session) addAccount(account Account) error {
	access := s.service.access.In(account.Name)
	now := time.Now()
	e := s.shared.newEngine(account, s.service.cfg.Domain, access.Subscriber, monotonic(now))
	e.findListener, e.serverName = access.Listener, s.service.access.ServerName
	e.setTime(now)
	e.limits = s.service.cfg.Limits
	e.limits.MaxAckPending = lowestLimit(e.limits.MaxAckPending, account.MaxAckPending)
	if err := errors.Join(e.restore(e.disk), e.restore(e.memory)); err != nil {
		return err
	}
	conn, err := access.Dial()
	if err != nil {
		return err
	}
	c := &accountConn{engine: e, conn: conn, parser: wire.Parser{Side: wire.FromBroker, MaxPayload: math.MaxInt32}, freeBuffers: make(chan []byte, readAhead)}
	for range readAhead {
		c.freeBuffers <- make([]byte, readSize)
	}
	s.conns = append(s.conns, c)
	return c.handshake()
}

// handshake sends CONNECT and the subscriptions, and waits for the broker's PONG. The subscriptions
// are then in effect.
func (c *accountConn) handshake() error {
	connect := wire.DefaultConnect()
	connect.Verbose, connect.Pedantic, connect.Echo, connect.Headers, connect.NoResponders = false, false, false, true, true
	connect.Name, connect.Protocol = "jetstream", 1
	c.engine.subscribeAPI()
	hello := append(wire.AppendConnect(nil, &connect), c.engine.out.b...)
	hello = append(hello, wire.PingLine...)
	c.engine.out.b = nil
	written := make(chan error, 1)
	// The broker begins with a write, too, and each write blocks until the other end reads. So this
	// write needs its own goroutine. handshake waits for that goroutine. If awaitPong fails, Close
	// ends the write.
	go func() {
		_, err := c.conn.Write(hello)
		written <- err
	}()
	err := c.awaitPong()
	if err != nil {
		_ = c.conn.Close()
	}
	return errors.Join(err, <-written)
}

// awaitPong reads until the first PONG. It stores messages that arrive earlier in c.partial, and
// run handles them later.
func (c *accountConn) awaitPong() error {
	var op wire.Op
	buf, received := make([]byte, readSize), 0 // buf[:received] is received and not parsed yet
	for {
		if received == len(buf) { // a message is larger than the buffer
			buf = append(buf, make([]byte, len(buf))...)
		}
		n, err := c.conn.Read(buf[received:])
		if err != nil {
			return err
		}
		received += n
		for {
			n, err := c.parser.Next(buf[:received], &op)
			if err != nil {
				return err
			}
			if n == 0 { // the next operation is not complete yet
				break
			}
			kind, text := op.Kind, string(op.Arg)
			if kind == wire.Msg || kind == wire.HMsg {
				c.partial = append(c.partial, buf[:n]...)
			}
			received = copy(buf, buf[n:received]) // op is not valid after this
			if kind == wire.Err {
				return fmt.Errorf("the broker refused the connection: %s", text)
			}
			if kind == wire.Pong {
				c.partial = append(c.partial, buf[:received]...)
				return nil
			}
		}
	}
}

// close closes the connections and the store.
func (s *session) close() error {
	var errs []error
	for _, c := range s.conns {
		c.engine.endTransfers()
		_ = c.conn.Close()
	}
	if s.shared.disk != nil {
		errs = append(errs, s.shared.disk.Close())
	}
	if s.dir != nil {
		errs = append(errs, s.dir.Close())
	}
	return errors.Join(errs...)
}

// run runs the engines until the service stops, a connection is closed or a commit fails. It
// handles a broken store itself.
func (s *session) run() (err error) {
	// These goroutines end when the connections and the channel are closed below.
	for _, c := range s.conns {
		s.goroutines.Go(func() { s.readLoop(c) })
	}
	s.goroutines.Go(s.commitLoop)
	defer func() {
		close(s.done)
		for _, c := range s.conns {
			_ = c.conn.Close()
		}
		close(s.commitJobs)
		s.goroutines.Wait()
		err = errors.Join(err, s.close())
	}()
	for _, c := range s.conns {
		if err := c.handleInput(nil); err != nil { // parses the data that awaitPong has left in c.partial
			return err
		}
	}
	timer := time.NewTimer(0)
	defer timer.Stop()
	stop, stopping := s.service.stop, false
	for {
		in := s.inputs
		if s.inputPaused() {
			in = nil // publishers wait for the disk
		}
		select {
		case i := <-in:
			err = s.handleInput(i)
		case result := <-s.commitResults:
			err = s.handleResult(result)
		case now := <-timer.C: // the code after this select runs what is due
			if s.service.diskGuard.full() {
				s.measureDisk(now) // there may be free space again
			}
		case client := <-s.service.staleClients:
			for _, c := range s.conns {
				c.engine.setTime(time.Now())
				c.engine.clientDied(client)
			}
		case account := <-s.service.purges:
			s.purgeAccount(account)
		case r := <-s.service.reports:
			r.answer <- s.report(r.query)
		case <-stop:
			stop, stopping = nil, true
			for _, c := range s.conns {
				c.engine.stop()
			}
		}
		// During long work, the timer is always due, and select may choose it many times in a row.
		// Acks must not wait for that.
		if err == nil && len(s.commitResults) > 0 {
			err = s.handleResult(<-s.commitResults)
		}
		if err == nil && len(in) > 0 {
			err = s.handleInput(<-in)
		}
		if err != nil {
			return err
		}
		now := time.Now()
		if err := s.reopen(now); err != nil {
			return err
		}
		next, allFlushed := int64(math.MaxInt64), true
		for _, c := range s.conns {
			c.engine.setTime(now)
			next = min(next, c.engine.runTimers())
			allFlushed = allFlushed && c.engine.flushed
		}
		if stopping && allFlushed && s.isIdle() {
			return nil
		}
		if !s.committing {
			s.startCommit(now)
		}
		wait := s.idleTime(now, next)
		if wait < time.Microsecond { // without a wait, commitLoop might get this CPU only after 10 ms
			runtime.Gosched()
		}
		timer.Reset(wait)
	}
}

// handleInput passes the data of one read to its engine.
func (s *session) handleInput(i input) error {
	if i.b == nil {
		return io.ErrUnexpectedEOF
	}
	now := time.Now()
	i.conn.engine.setTime(now)
	if now.Sub(s.service.diskGuard.measured) >= maxMeasurementAge {
		s.measureDisk(now)
	}
	return i.conn.handleInput(i.b)
}

// handleResult ends a commit. It returns the commit's error, unless the store is broken: run then
// opens it again.
func (s *session) handleResult(result commitResult) error {
	broken := errors.Is(result.err, store.ErrBroken)
	if broken {
		s.storeFailed(result)
	}
	if s.finishCommit(result); broken {
		return nil
	}
	return result.err
}

// outputSize returns the length of the output that no commitJob includes yet, in bytes.
func (s *session) outputSize() (n int) {
	for _, c := range s.conns {
		n += len(c.engine.out.b)
	}
	return n
}

// inputPaused reports whether run must not read more input now. While a commit is in progress, too
// many changes or too much output can collect in memory.
func (s *session) inputPaused() bool {
	if !s.committing {
		return false
	}
	tooManyChanges := s.shared.disk != nil && s.shared.disk.StagedBytes() >= s.maxStaged
	return tooManyChanges || s.outputSize() >= maxOutput
}

// defaultMaxStaged is the default of session.maxStaged, in bytes. Without this limit, publishers
// that do not wait for acks could fill the memory.
const defaultMaxStaged = 16 << 20

// hasPending reports whether there are changes to commit or output to send.
func (s *session) hasPending() bool {
	return s.outputSize() > 0 || s.shared.disk != nil && s.shared.disk.Staged()
}

// isIdle reports whether all changes are committed and all output is sent.
func (s *session) isIdle() bool { return !s.committing && !s.hasPending() }

// startCommit sends the collected changes and output to commitLoop. Changes that are not urgent can
// wait for up to maxCommitDelay, see [store.Store.Urgent].
func (s *session) startCommit(now time.Time) {
	_ = s.shared.memory.Take() // drops the changes: a store in memory needs no commit
	job := commitJob{out: s.freeOutputs[:0]}
	if disk := s.shared.disk; disk != nil && (disk.Urgent() || disk.Staged() && now.Sub(s.lastCommit) >= maxCommitDelay) {
		s.committingBytes = disk.StagedBytes()
		job.batch, s.lastCommit = disk.Take(), now
	}
	for _, c := range s.conns {
		if e := c.engine; len(e.out.b) > 0 {
			job.out = append(job.out, connOutput{c, e.out.b})
			e.out.b, c.spareOutput = c.spareOutput, nil
		}
	}
	if job.batch != nil || len(job.out) > 0 {
		s.committing = true
		s.commitJobs <- job
	}
}

// finishCommit takes back the output buffers of a job, for reuse.
func (s *session) finishCommit(result commitResult) {
	s.committing, s.committingBytes, s.freeOutputs = false, 0, result.out
	for i, o := range result.out {
		if cap(o.b) <= maxStepOutput { // larger buffers are left to the garbage collector
			o.conn.spareOutput = o.b[:0]
		}
		result.out[i].b = nil
	}
}

// measureDisk measures the free space of the disk, if there is a store on it. On a full disk, the
// store then removes unused files at once.
func (s *session) measureDisk(now time.Time) {
	if disk, guard := s.shared.disk, &s.service.diskGuard; disk != nil {
		guard.measure(now, s.committingBytes+disk.StagedBytes())
		disk.ReclaimAtOnce(guard.full())
	}
}

// takeSpace reserves disk space for a message of size bytes. It returns false if there is too
// little.
func (s *session) takeSpace(size int) bool {
	guard, needed := &s.service.diskGuard, writesPerMessage*int64(size+messageOverhead)
	if guard.usable < needed {
		s.measureDisk(time.Now()) // there may be more free space than at the last measurement
	}
	if guard.usable < needed {
		guard.reportFull(needed)
		s.shared.disk.ReclaimAtOnce(true)
		return false
	}
	guard.usable -= needed
	return true
}

// idleTime returns how long run may wait for the next event. next is the time of the next timer.
func (s *session) idleTime(now time.Time, next int64) time.Duration {
	if s.inputPaused() {
		return maxCommitDelay // run continues earlier, when the commit is done
	}
	wait := time.Duration(next - monotonic(now))
	switch {
	case !s.committing && (s.shared.memory.Urgent() || s.shared.disk != nil && s.shared.disk.Urgent()): // a compaction has more steps
		wait = 0
	case s.dir != nil && s.shared.disk == nil: // the store is broken: reopen makes the next attempt
		wait = min(wait, s.reopenAt.Sub(now))
	case s.shared.disk != nil && s.shared.disk.Staged(): // changes that are not urgent wait for a commit
		wait = min(wait, maxCommitDelay)
	}
	if s.service.diskGuard.full() {
		wait = min(wait, fullDiskInterval)
	}
	return max(wait, 0)
}

// handleInput parses received data and passes the operations to the engine. It returns buf to
// freeBuffers.
func (c *accountConn) handleInput(buf []byte) error {
	b := buf
	if len(c.partial) > 0 {
		c.partial = append(c.partial, b...)
		b = c.partial
	}
	var op wire.Op
	for {
		n, err := c.parser.Next(b, &op)
		if err != nil {
			return err
		}
		if n == 0 { // the rest is an incomplete operation
			break
		}
		b = b[n:]
		c.engine.handleOp(&op)
	}
	if len(b) < len(c.partial) || len(c.partial) == 0 { // otherwise nothing was parsed, and b is partial
		c.partial = append(c.partial[:0], b...)
	}
	if buf != nil {
		c.freeBuffers <- buf[:cap(buf)] // never blocks: the channel has space for all buffers
	}
	return nil
}

// readLoop reads from a connection and sends the data to run.
func (s *session) readLoop(c *accountConn) {
	for {
		select {
		case b := <-c.freeBuffers:
			n, err := c.conn.Read(b)
			if err != nil {
				b, n = nil, 0 // tells run that the connection was closed
			}
			select {
			case s.inputs <- input{c, b[:n]}:
			case <-s.done:
				return
			}
			if err != nil {
				return
			}
		case <-s.done:
			return
		}
	}
}

// After a commit with several acks, commitLoop pauses for 1/commitPausePart of the time that the
// commit took. In this pause, the publishers that received the acks can publish again, so that the
// next batch has their messages, too. Without the pause, the publishers would form two groups, and
// each group would wait while the messages of the other one are committed.
const (
	commitPausePart = 6
	maxCommitPause  = 150 * time.Microsecond
	severalAcks     = 200 // in bytes: a single ack is shorter, so longer output counts as several acks
)

// commitLoop commits batches, and then sends the output that waited for them.
func (s *session) commitLoop() {
	for job := range s.commitJobs {
		var err error
		var took time.Duration
		if job.batch != nil {
			begun := time.Now()
			err = job.batch.Commit()
			took = time.Since(begun)
		}
		sent := 0
		for _, o := range job.out {
			if err == nil {
				_, err = o.conn.conn.Write(o.b)
				sent += len(o.b)
			}
		}
		if err == nil && took > 0 && sent > severalAcks {
			sleepBriefly(min(took/commitPausePart, maxCommitPause))
		}
		s.commitResults <- commitResult{err, job.out}
	}
}
