package tasks

//vigil:pure

import "vigil/broker/jetstream/internal/api"

// Task is a part of an operation.
type Task struct {
	// Step does about a millisecond of work, and reports whether the task is done. Tasks that it adds are
	// completed before its next call.
	Step func() (done bool)
	// If Stream is not nil and is no longer served, the task ends with a call of Fail, which can be nil.
	Stream Stream
	Fail   func(*api.Error)
	// Record has what a restart needs to complete the task. It is nil if the task changes nothing on disk, or
	// changes everything in its last step. StoredAs is the name of the record, once it is stored.
	Record   *Record
	StoredAs string
	Size     int // the approximate memory for a message that the task keeps, in bytes
}

// Stream is the stream on which a task works.
type Stream interface {
	// Gone returns an error if the engine does not serve the stream any more.
	Gone() *api.Error
	// SaveRecord stages a record in the store, and returns its name. It returns "" if the stream is not on disk.
	SaveRecord(*Record) (name string)
	// RemoveRecord undoes SaveRecord.
	RemoveRecord(name string)
}

// gone returns an error if the task has a stream that is not served any more.
func (t *Task) gone() *api.Error {
	if t.Stream == nil {
		return nil
	}
	return t.Stream.Gone()
}

// Once returns the step of a task that consists of one call of f.
func Once(f func()) func() (done bool) {
	return func() bool {
		f()
		return true
	}
}

// save stores the task's record, unless it needs none or has done that.
func (t *Task) save() {
	if t.Record != nil && t.StoredAs == "" && t.gone() == nil {
		t.StoredAs = t.Stream.SaveRecord(t.Record)
	}
}

// forget removes the record of a task that is done.
func (t *Task) forget() {
	if t.StoredAs != "" && t.gone() == nil {
		t.Stream.RemoveRecord(t.StoredAs)
	}
}

// Kind is the kind of a record. The values are stored. A restart completes the tasks in this order: messages are last,
// because they have waited for the others.
type Kind int

const (
	KindPurge    Kind = 1 // a purge or a roll-up
	KindLimits   Kind = 2 // the removal of the messages above changed limits
	KindAck      Kind = 3 // an ack for many messages
	KindSweep    Kind = 4 // the deletion of the messages that no consumer needs
	KindBatch    Kind = 5 // a message of a committed atomic batch
	KindCaptured Kind = 6 // a message from the engine itself, such as an advisory
)

// Record describes a task. The fields that its kind does not need are empty. It is stored as
// JSON, which docs/dev/STREAM-FORMAT.md describes.
type Record struct {
	Kind Kind `json:"kind"`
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
