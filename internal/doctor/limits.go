package doctor

//vigil:pure

import (
	"fmt"

	"vigil/internal/base/units"
)

// This file finds the streams that refuse new messages. A publisher that ignores acks does not detect that.

// streamLimits are the settings with which a stream refuses messages. A maximum below 1 is no limit.
type streamLimits struct {
	Storage       string `json:"storage"`
	Retention     string `json:"retention"`
	Replicas      int64  `json:"num_replicas"`
	Sealed        bool   `json:"sealed"`
	Discard       string `json:"discard"`
	MaxMessages   int64  `json:"max_msgs"`
	MaxBytes      int64  `json:"max_bytes"`
	MaxPerSubject int64  `json:"max_msgs_per_subject"`
}

// usage is the space that the streams of an account or server use, in bytes.
type usage struct {
	Memory uint64 `json:"memory"`
	Disk   uint64 `json:"storage"`
}

// storageLimits are the limits for a usage. A value below 1 is unknown, or no limit.
type storageLimits struct {
	Memory int64 `json:"max_memory"`
	Disk   int64 `json:"max_storage"`
}

// quota is a limit and its usage, in bytes. A limit below 1 is unknown, or no limit.
type quota struct{ used, limit int64 }

// quotaIn returns the quota for the stream's kind of storage.
func (l streamLimits) quotaIn(used usage, limits storageLimits) quota {
	if l.Storage == "memory" {
		return quota{int64(used.Memory), limits.Memory}
	}
	return quota{int64(used.Disk), limits.Disk}
}

func (q quota) isReached() bool { return q.limit > 0 && q.used >= q.limit }

// lacks reports whether less than size is free.
func (q quota) lacks(size int64) bool { return q.limit > 0 && q.limit-q.used < size }

func (q quota) String() string { return formatSize(q.used) + " of " + formatSize(q.limit) }

// assumedSize is the size of the next message of an empty stream, whose account may be full of other streams.
const assumedSize = 1 << 10

// manyJobs is the number of jobs from which the next one is assumed to have their average size.
const manyJobs = 10

// streamSpace has a stream's limits and their usage.
type streamSpace struct {
	streamLimits
	messages, bytes int64
	account, server quota
}

// nextSize estimates the stored size of the next message. It is at least 1.
func (s streamSpace) nextSize() int64 {
	if s.messages > 0 {
		return max(1, s.bytes/s.messages)
	}
	return max(1, min(assumedSize, s.account.used))
}

// refusal returns the finding for the first limit that stops the stream's messages, or nil.
func (s streamSpace) refusal(name string) *Finding {
	finding := func(isCertain bool, why, remedy string) *Finding {
		level, verb := Warning, "may refuse"
		if isCertain {
			level, verb = Critical, "refuses"
		}
		return &Finding{Level: level, Kind: kindStream, Text: fmt.Sprintf("stream %s %s new messages: %s", name, verb, why), Remedy: remedy}
	}
	holdsJobs := s.Retention == "workqueue" && s.messages >= manyJobs
	sizeNote := func(q quota) string {
		if holdsJobs && !q.isReached() {
			return "; only a job below the average size may still fit"
		}
		return ""
	}
	shrink := "remove messages"
	if s.Retention == "workqueue" { // all its messages are unfinished jobs
		shrink = "let workers finish jobs"
	}
	makeRoom := "raise that limit, or " + shrink
	keepsOld := s.Discard == "new"
	mayReplace := s.MaxPerSubject > 0 // a full stream still accepts a message that replaces one with its subject
	own := quota{s.bytes, s.MaxBytes}
	switch {
	case s.Sealed:
		return finding(true, "it is sealed", "remove the subject from this stream, and add it to another one")
	case keepsOld && s.MaxMessages > 0 && s.messages >= s.MaxMessages:
		return finding(!mayReplace, "it has reached max_msgs with "+units.Count(s.messages, "message")+", and discard is new", makeRoom)
	case keepsOld && s.messages > 0 && own.lacks(s.nextSize()):
		return finding((own.isReached() || holdsJobs) && !mayReplace, "it uses "+own.String()+" (max_bytes), and discard is new"+sizeNote(own), makeRoom)
	case s.server.isReached(): // the last message may end above this limit
		// The limit may be the disk's free space at the server's start.
		remedy := "free space on the server (nats-server uses it only after a restart), raise that limit if you have set one, or " + shrink
		return finding(s.server.used > s.server.limit || holdsJobs, "the streams of its server use "+s.server.String(), remedy)
	case s.account.lacks(s.nextSize() * max(s.Replicas, 1)):
		return finding(s.account.isReached() || holdsJobs, "the streams of its account use "+s.account.String()+sizeNote(s.account), makeRoom)
	}
	return nil
}
