package doctor

//vigil:pure

import (
	"fmt"

	"vigil/internal/units"
)

// This file finds the streams that refuse new messages. A publisher that ignores acks does not detect that.

// streamLimits are the settings with which a stream refuses messages. A maximum below 1 is no limit.
type streamLimits struct {
	Storage       string `json:"storage"`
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
func (s *Stream) quotaIn(used usage, limits storageLimits) quota {
	if s.Config.Storage == "memory" {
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

// nextSize estimates the stored size of the next message. It is at least 1.
func (s *Stream) nextSize() int64 {
	if s.State.Messages > 0 {
		return max(1, int64(s.State.Bytes/s.State.Messages))
	}
	return max(1, min(assumedSize, s.accountQuota.used))
}

// checkLimits reports the first limit that stops the messages of s.
func (d *diagnosis) checkLimits(s *Stream) {
	name, limits := printable(s.name()), s.Config.streamLimits
	report := func(isCertain bool, why, remedy string) {
		level, verb := Warning, "may refuse"
		if isCertain {
			level, verb = Critical, "refuses"
		}
		d.add(Finding{Level: level, Kind: kindStream, Text: fmt.Sprintf("stream %s %s new messages: %s", name, verb, why), Remedy: remedy})
	}
	const makeRoom = "raise that limit, or remove messages"
	keepsOld := limits.Discard == "new"
	mayReplace := limits.MaxPerSubject > 0 // a full stream still accepts a message that replaces one with its subject
	own := quota{int64(s.State.Bytes), limits.MaxBytes}
	switch {
	case limits.Sealed:
		report(true, "it is sealed", "store the subject in another stream")
	case keepsOld && limits.MaxMessages > 0 && s.State.Messages >= uint64(limits.MaxMessages):
		report(!mayReplace, "it has reached max_msgs with "+units.Count(s.State.Messages, "message")+", and discard is new", makeRoom)
	case keepsOld && s.State.Messages > 0 && own.lacks(s.nextSize()):
		report(own.isReached() && !mayReplace, "it uses "+own.String()+" (max_bytes), and discard is new", makeRoom)
	case s.serverQuota.isReached(): // the last message may end above this limit
		report(s.serverQuota.used > s.serverQuota.limit, "the streams of its server use "+s.serverQuota.String(), makeRoom)
	case s.accountQuota.lacks(s.nextSize() * max(limits.Replicas, 1)):
		report(s.accountQuota.isReached(), "the streams of its account use "+s.accountQuota.String(), makeRoom)
	}
}

// accountInfo is JetStream's answer about the user's account.
type accountInfo struct {
	tier
	Tiers map[string]tier `json:"tiers"` // by the number of replicas, such as "R3"
	Error *apiError       `json:"error"`
}

// tier has the usage and the limits of an account, or of its streams with one number of replicas.
type tier struct {
	usage
	Limits storageLimits `json:"limits"`
}

// quotaFor returns the account's quota for s. The limit of a tier is for one replica, but its usage is that of all.
func (a *accountInfo) quotaFor(s *Stream) quota {
	replicas := max(s.Config.Replicas, 1)
	t, hasTier := a.Tiers[fmt.Sprint("R", replicas)]
	if !hasTier {
		return s.quotaIn(a.usage, a.Limits)
	}
	q := s.quotaIn(t.usage, t.Limits)
	q.limit *= replicas
	return q
}
