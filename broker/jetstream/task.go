package jetstream

import "vigil/broker/jetstream/internal/api"

// task is a part of an operation.
type task struct {
	// step does about a millisecond of work, and reports whether the task is done. Tasks that it adds are
	// completed before its next call.
	step func() (done bool)
	// If stream is not nil and is no longer served, the task ends with a call of fail, which can be nil.
	stream taskStream
	fail   func(*api.Error)
	// record has what a restart needs to complete the task. It is nil if the task changes nothing on disk, or
	// changes everything in its last step. storedAs is the name of the record, once it is stored.
	record   *taskRecord
	storedAs string
	size     int // the approximate memory for a message that the task keeps, in bytes
}

// taskStream is the stream on which a task works.
type taskStream interface {
	// Gone returns an error if the engine does not serve the stream any more.
	Gone() *api.Error
	// SaveRecord stages a record in the store, and returns its name. It returns "" if the stream is not on disk.
	SaveRecord(*taskRecord) (name string)
	// RemoveRecord undoes SaveRecord.
	RemoveRecord(name string)
}

// gone returns an error if the task has a stream that is not served any more.
func (t *task) gone() *api.Error {
	if t.stream == nil {
		return nil
	}
	return t.stream.Gone()
}

// once returns the step of a task that consists of one call of f.
func once(f func()) func() (done bool) {
	return func() bool {
		f()
		return true
	}
}

// save stores the task's record, unless it needs none or has done that.
func (t *task) save() {
	if t.record != nil && t.storedAs == "" && t.gone() == nil {
		t.storedAs = t.stream.SaveRecord(t.record)
	}
}

// forget removes the record of a task that is done.
func (t *task) forget() {
	if t.storedAs != "" && t.gone() == nil {
		t.stream.RemoveRecord(t.storedAs)
	}
}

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
