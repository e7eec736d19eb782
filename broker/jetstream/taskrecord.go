package jetstream

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"vigil/broker/jetstream/internal/api"
)

// A commit can follow any step, and a read can fail in any step. So a task that must not stay half done stores a record
// when it is added, and removes it when it is done. A start completes the tasks whose records it finds.

// taskPrefix and a number are the name of a record in the store. As with duplicatesName, no real consumer can have it.
const taskPrefix = "*task "

// taskKind is the kind of a record. The values are stored. A restart completes the tasks in this order: messages are last,
// because they have waited for the others.
type taskKind int

const (
	taskPurge    taskKind = 1 // a purge or a roll-up
	taskLimits   taskKind = 2 // the removal of the messages above changed limits
	taskAck      taskKind = 3 // an ack for many messages
	taskSweep    taskKind = 4
	taskBatch    taskKind = 5 // a message of a committed atomic batch
	taskCaptured taskKind = 6 // a message from the engine itself, see capture
)

// taskRecord describes a task. The fields that its kind does not need are empty. See docs/stream-format.md.
type taskRecord struct {
	Kind taskKind `json:"kind"`
	// Subject is the subject of a message, or the filter of a purge. Like Consumer, it need not be valid UTF-8.
	Subject []byte `json:"subject,omitempty"`

	// Seq is the end of a purge, or the sequence of an ack.
	Seq      uint64 `json:"seq,omitempty"`
	Keep     uint64 `json:"keep,omitempty"`
	SkipTo   uint64 `json:"skip_to,omitempty"`
	Consumer []byte `json:"consumer,omitempty"`

	Header      []byte `json:"header,omitempty"`
	Payload     []byte `json:"payload,omitempty"`
	Time        int64  `json:"time,omitempty"`
	Republishes int    `json:"republishes,omitempty"`
}

// save stores the task's record, unless it needs none or has done that.
func (t *task) save() {
	if s := t.stream; t.record != nil && t.storedAs == "" && s.config.Storage == api.StorageFile && s.goneError() == nil {
		s.lastTask++
		t.storedAs = taskPrefix + strconv.Itoa(s.lastTask)
		s.stored.PutConsumer(t.storedAs, api.Encode(t.record))
	}
}

// forget removes the record of a task that is done.
func (t *task) forget() {
	if t.storedAs != "" && t.stream.goneError() == nil {
		t.stream.stored.RemoveConsumer(t.storedAs)
	}
}

// resumeTasks queues the tasks that a crash has interrupted. Call it after the consumers are loaded.
func (s *stream) resumeTasks() error {
	type numbered struct {
		taskRecord
		number int
	}
	var records []numbered
	for _, name := range s.stored.Consumers() {
		text, ok := strings.CutPrefix(name, taskPrefix)
		if !ok {
			continue
		}
		var r numbered
		var err error
		if r.number, err = strconv.Atoi(text); err == nil {
			err = json.Unmarshal(s.stored.Consumer(name).Config(), &r.taskRecord)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
		records, s.lastTask = append(records, r), max(s.lastTask, r.number)
	}
	slices.SortFunc(records, func(a, b numbered) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.number, b.number)) })
	for _, r := range records {
		t, ok := s.taskOf(r.taskRecord)
		if !ok {
			return fmt.Errorf("a later version of Vigil has left unfinished work of kind %d: start that version, and stop it again", r.Kind)
		}
		t.storedAs = taskPrefix + strconv.Itoa(r.number)
		s.queue.wait(t)
	}
	return nil
}

// taskOf returns the task for a record. ok is false for an unknown kind.
func (s *stream) taskOf(r taskRecord) (t task, ok bool) {
	msg := &newMessage{subject: r.Subject, header: r.Header, payload: r.Payload, republishes: r.Republishes}
	switch r.Kind {
	case taskPurge:
		return s.newPurge(purgeScope{pattern: string(r.Subject), end: r.Seq, keep: r.Keep, skipTo: r.SkipTo}).task(), true
	case taskLimits:
		return s.limitsTask(), true
	case taskAck:
		return s.ackTask(string(r.Consumer), r.Seq), true
	case taskSweep:
		return s.sweepTask(s.wholeStream()), true
	case taskBatch:
		return s.batchTask(msg, r.Time, new(uint64)), true
	case taskCaptured:
		return s.captureTask(msg), true
	}
	return task{}, false
}
