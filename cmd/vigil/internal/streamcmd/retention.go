package streamcmd

//vigil:pure

import (
	"errors"

	"vigil/internal/protocol/jsapi"
)

// retentionFlag is a pflag.Value for --retention.
type retentionFlag struct{ isWorkQueue *bool }

// Set implements pflag.Value. It accepts the words of the nats tool, and those that vigil stream info prints.
func (f retentionFlag) Set(text string) error {
	switch text {
	case jsapi.LimitsRetention:
		*f.isWorkQueue = false
	case "work", "workq", jsapi.WorkQueue:
		*f.isWorkQueue = true
	case jsapi.Interest:
		return errors.New("such a stream drops the messages that arrive while it has no consumer; want limits or work, or use the nats tool")
	default:
		return errors.New("want limits or work")
	}
	return nil
}

// String implements pflag.Value.
func (f retentionFlag) String() string {
	if *f.isWorkQueue {
		return "work"
	}
	return "" // --help omits this default
}

// Type implements pflag.Value.
func (f retentionFlag) Type() string { return "string" }

// remedyForDifference returns the advice for an existing stream with other settings. It never advises to remove a work
// queue, whose messages are all unfinished jobs. No server can change the retention to or from a work queue.
func remedyForDifference(isWorkQueue, wantsWorkQueue bool) string {
	switch {
	case isWorkQueue && wantsWorkQueue:
		return "choose another name, or use 'nats stream edit'"
	case isWorkQueue:
		return "choose another name, or add --retention work"
	case wantsWorkQueue:
		return "it cannot become a work queue, so choose another name, or let its jobs finish before you use 'vigil stream rm'"
	}
	return "choose another name, or use 'nats stream edit' or 'vigil stream rm'"
}
