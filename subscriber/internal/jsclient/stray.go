package jsclient

//vigil:pure

import (
	"slices"

	"vigil/internal/protocol/jsapi"
)

// StrayAction is what a reader does with a stray: a message of its durable consumer that does not
// match the subscription's subject.
type StrayAction uint8

// The actions. With the first three, the message stays unacked.
const (
	RetryStray   StrayAction = iota // the filter is unknown
	RestartStray                    // the filter covers it: the reader starts again, and so checks the filter
	ReportStray                     // the filter is right again, but an ack could delete the message
	AckStray                        // the filter is right again, and only an ack frees the consumer
	PassStray                       // the start has accepted the filter, so the program gets the message
)

// JudgeStray returns the action for a stray. Both states must be from after its arrival.
func JudgeStray(subject string, seq uint64, stream *jsapi.Stream, consumer *jsapi.Consumer) StrayAction {
	isRemoved := seq < stream.State.FirstKept() || slices.Contains(stream.State.Deleted, seq)
	switch {
	case jsapi.Covers(consumer.Config.AllFilters(), subject):
		return RestartStray
	case stream.Config.DeletesAcked() && !isRemoved:
		return ReportStray
	}
	return AckStray
}
