package engine

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/broker/internal/store"
	"vigil/broker/internal/store/vfs"
	"vigil/broker/jetstream/internal/api"
	"vigil/internal/protocol/wire"
)

// diskEngine runs an engine in virtual time, with a fixed budget for all steps. Its streams are on a disk in memory.
// Steps take no time, so engines with different budgets have the same times in their messages and answers.
type diskEngine struct {
	*Engine
	t     *testing.T
	files *copyableFS
	// sent has the output by its receiver.
	sent map[string][]string
}

// virtualStart is the time at which a test begins, on the wall clock and on the monotonic clock.
const virtualStart = int64(1e18)

func openDiskEngine(t *testing.T, files *copyableFS, budget int, now int64) *diskEngine {
	t.Helper()
	meter := &store.Meter{FixedBudget: budget}
	memory, err := store.Open(store.Config{FS: vfs.Memory(), Volatile: true, Meter: meter})
	if err != nil {
		t.Fatal(err)
	}
	disk := openSmallStore(t, files, meter)
	shared := &Shared{Memory: memory, Disk: disk, undecodable: func(name string, err error) { t.Log(name, err) },
		allUsage: brokerUsage{limit: Space{Disk: math.MaxInt64, Memory: math.MaxInt64, Index: math.MaxInt64}}, maxPayload: func() int { return 1 << 20 }}
	d := &diskEngine{Engine: shared.NewEngine(Account{Name: "A"}, "", findClient, now), t: t, files: files, sent: make(map[string][]string)}
	d.randomName = func() string { return "random" }
	d.restore(disk)
	return d
}

// openSmallStore opens a store whose files are small, so that compactions and checkpoints run between the steps.
func openSmallStore(t *testing.T, files *copyableFS, meter *store.Meter) *store.Store {
	disk, err := store.Open(store.Config{FS: files, Meter: meter, JournalSize: 16 << 10, SegmentSize: 2 << 10, ChunkSize: 256,
		Background: func(f func()) { f() }, Damaged: func(d store.Damage) { t.Error(d) }})
	if err != nil {
		t.Fatal(err)
	}
	return disk
}

// findClient returns the ID of a subscriber. No client subscribes to the deliver subject of a local mirror or source.
func findClient(subject []byte, _ bool) uint64 {
	if strings.HasPrefix(string(subject), "$JS.S.") {
		return 0
	}
	return 1
}

// clientOp is a message from a client.
type clientOp struct{ subject, reply, header, payload string }

// sids returns the subscription through which the engine gets each message. The broker routes a burst before the engine
// handles it.
func (d *diskEngine) sids(ops []clientOp) (sids []string) {
	for _, op := range ops {
		switch {
		case strings.HasPrefix(op.subject, api.Prefix):
			sids = append(sids, sidAPI)
		case strings.HasPrefix(op.subject, "$JS.ACK."):
			sids = append(sids, sidAck)
		default:
			sids = append(sids, d.streams["S"].sids["s.>"])
		}
	}
	return sids
}

// receive passes messages to the engine without running its timers in between.
func (d *diskEngine) receive(ops []clientOp) {
	for i, sid := range d.sids(ops) {
		d.receiveOne(ops[i], sid)
	}
}

// ask passes one request to the engine, and lets a second pass.
func (d *diskEngine) ask(subject, payload string) {
	d.receive([]clientOp{{subject: subject, reply: clientReply + "1", payload: payload}})
	d.sleep(time.Second)
}

func (d *diskEngine) receiveOne(op clientOp, sid string) {
	m := &wire.Op{Kind: wire.Msg, SID: []byte(sid), Subject: []byte(op.subject), Reply: []byte(op.reply), Content: []byte(op.payload + "\r\n")}
	if op.header != "" {
		header := "NATS/1.0\r\n" + op.header + "\r\n"
		m.Kind, m.HeaderLen, m.Content = wire.HMsg, len(header), append([]byte(header), m.Content...)
	}
	d.Handle(m)
	for _, b := range [][]byte{m.SID, m.Subject, m.Reply, m.Content} {
		clear(b) // the session reuses its read buffer
	}
}

// round runs the timers once, and commits. It reports whether more is due.
func (d *diskEngine) round() (more bool) {
	d.runTimers()
	d.commit()
	for _, t := range d.scheduler.Timers() {
		if t.At == d.clock.Now+1 { // the engine expects the clock to advance between rounds
			d.scheduler.Set(t, d.clock.Now)
		}
	}
	return d.scheduler.Next() <= d.clock.Now
}

// settle runs the timers until none is due. It returns the number of rounds.
func (d *diskEngine) settle() (rounds int) {
	for rounds = 1; d.round(); rounds++ {
		if rounds > 1e6 {
			d.t.Fatal("the engine always has a timer that is due")
		}
	}
	return rounds
}

// sleep moves the time forward, and runs each timer at its time.
func (d *diskEngine) sleep(duration time.Duration) {
	end := d.clock.Now + int64(duration)
	for d.settle(); d.scheduler.Next() <= end; d.settle() {
		d.clock.Now = d.scheduler.Next()
	}
	d.clock.Now = end
}

// commit commits the changes, and then adds the output to sent.
func (d *diskEngine) commit() {
	if batch := d.Disk.Take(); batch != nil {
		if err := batch.Commit(); err != nil {
			d.t.Fatal(err)
		}
	}
	parser := wire.Parser{Side: wire.FromParticipant}
	for b := d.out.Data; len(b) > 0; {
		var op wire.Op
		n, err := parser.Next(b, &op)
		if err != nil || n == 0 {
			d.t.Fatalf("invalid output %q: %v", b, err)
		}
		b = b[n:]
		if op.Kind == wire.Msg || op.Kind == wire.HMsg {
			d.sent[string(op.SID)] = append(d.sent[string(op.SID)], fmt.Sprintf("%s %s %s", op.Subject, op.Reply, op.Content))
		}
	}
	d.out.Data = d.out.Data[:0]
}

// afterKill returns the engine that starts if this one is killed after its next commit. This one can continue.
func (d *diskEngine) afterKill() *diskEngine {
	d.commit()
	next := openDiskEngine(d.t, d.files.clone(d.t), d.meter.FixedBudget, d.clock.Now)
	next.sent = maps.Clone(d.sent)
	return next
}

// afterStop stops the engine as the session does, and returns the one that starts next.
func (d *diskEngine) afterStop() *diskEngine {
	d.Stop()
	d.Handle(&wire.Op{Kind: wire.Pong})
	d.commit()
	if err := d.Disk.Close(); err != nil {
		d.t.Fatal(err)
	}
	next := openDiskEngine(d.t, d.files, d.meter.FixedBudget, d.clock.Now)
	next.sent = d.sent
	return next
}

// failStore loses the changes that are not committed, and opens the store again at once, as the session does.
func (d *diskEngine) failStore() {
	d.files = d.files.clone(d.t)
	d.Suspend(d.out.Data, errors.New("write failed"))
	d.Disk = openSmallStore(d.t, d.files, d.meter)
	d.Resume()
}

// messagesOf returns the messages of a stream.
func messagesOf(s *stream) (list []store.Message) {
	state := s.stored.State()
	for seq := state.First; seq <= state.Last; seq++ {
		if m, ok := s.stored.Get(seq); ok {
			m.Subject, m.Header, m.Payload = slices.Clone(m.Subject), slices.Clone(m.Header), slices.Clone(m.Payload)
			list = append(list, m)
		}
	}
	return list
}

// describe returns the state of all streams and consumers, in lines. It also checks each num_pending.
func (d *diskEngine) describe() (lines []string) {
	checkAssetTotal(d.t, d.Engine)
	d.t.Helper()
	for _, s := range sorted(d.streams) {
		name, messages, state := s.config.Name, messagesOf(s), s.stored.State()
		if s.config.Mirror != nil { // at a start, a mirror passes the sequences that its origin no longer has
			state.First, state.Last = 0, 0
		}
		lines = append(lines, fmt.Sprintf("%s: %s", name, api.Encode(s.config)),
			fmt.Sprintf("%s: %d to %d, %d messages, %d bytes", name, state.First, state.Last, state.Messages, state.Bytes))
		for _, m := range messages {
			if s.config.Retention == api.RetentionInterest && !s.needed(&m) {
				d.t.Errorf("%s: no consumer needs message %d %s", name, m.Seq, m.Subject)
			}
			lines = append(lines, fmt.Sprintf("%s %d: %s %d %q %s", name, m.Seq, m.Subject, m.Time, m.Header, m.Payload))
		}
		for _, c := range s.consumers.inOrder {
			var pending []uint64
			held, info := c.Held(), c.Describe()
			for _, m := range messages {
				if slices.Contains(held.Selected, m.Seq) || m.Seq >= c.Next() && c.Filter.Matches(m.Subject) {
					pending = append(pending, m.Seq)
				}
			}
			if info.Pending != uint64(len(pending)) {
				d.t.Errorf("%s/%s: num_pending is %d, but these messages are pending: %v", name, c.Name, info.Pending, pending)
			}
			lines = append(lines, fmt.Sprintf("%s/%s: filter %v, delivered %v, next %d, pending %v, unacked %v, exhausted %v", name, c.Name, c.Filter,
				[]uint64{info.Delivered.Consumer, info.Delivered.Stream}, c.Next(), pending, slices.Collect(held.Unacked.All()), slices.Collect(held.Exhausted.All())))
		}
		for _, record := range s.stored.Consumers() {
			if strings.HasPrefix(record, "*task ") {
				d.t.Errorf("%s: the record %s is left", name, record)
			}
		}
	}
	return lines
}

// takeSent returns the output since the last call for the receivers with a prefix, in lines.
func (d *diskEngine) takeSent(prefix string) (lines []string) {
	for _, receiver := range slices.Sorted(maps.Keys(d.sent)) {
		for _, m := range d.sent[receiver] {
			if strings.HasPrefix(receiver, prefix) {
				lines = append(lines, receiver+": "+m)
			}
		}
	}
	clear(d.sent)
	return lines
}

// difference describes the first line that differs. It returns "" for equal lines.
func difference(have, want []string) string {
	have, want = append(slices.Clip(have), "the end"), append(slices.Clip(want), "the end")
	for i := range min(len(have), len(want)) {
		if a, b := have[i], want[i]; a != b {
			same := 0
			for same < min(len(a), len(b)) && a[same] == b[same] {
				same++
			}
			from := max(same-60, 0)
			return fmt.Sprintf("in %.40q\nhave %.200q\nwant %.200q", b, a[from:], b[from:])
		}
	}
	return ""
}

// copyableFS is a file system in memory that can be copied.
type copyableFS struct {
	vfs.FS
	names map[string]bool // at least all files
}

func newCopyableFS() *copyableFS { return &copyableFS{vfs.Memory(), make(map[string]bool)} }

func (c *copyableFS) Open(name string, create bool) (vfs.File, error) {
	c.names[name] = true
	return c.FS.Open(name, create)
}

func (c *copyableFS) Rename(from, to string) error {
	c.names[to] = true
	return c.FS.Rename(from, to)
}

func (c *copyableFS) clone(t *testing.T) *copyableFS {
	clone := newCopyableFS()
	for name := range c.names {
		from, err := c.FS.Open(name, false)
		if err != nil {
			continue // it was removed
		}
		size, _ := from.Size()
		content := make([]byte, size)
		if n, err := from.ReadAt(content, 0); n < len(content) {
			t.Fatal(err)
		}
		to, _ := clone.Open(name, true)
		if _, err := to.WriteAt(content, 0); err != nil {
			t.Fatal(err)
		}
	}
	return clone
}
