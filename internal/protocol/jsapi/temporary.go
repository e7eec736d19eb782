package jsapi

//vigil:pure

import (
	"encoding/json"
	"errors"
	"strings"
	"time"
)

// ElectionTimeout is longer than the 9 s in which a cluster elects a leader.
const ElectionTimeout = 15 * time.Second

// ErrAway is the error for the status "no responders", if JetStream has answered before or runs on another server.
var ErrAway = errors.New("JetStream has no responders; the server with the stream may be down or not connected")

// OnlyReads reports whether subject is that of a request for stream names, or for the state of a stream or a consumer.
func OnlyReads(subject string) bool {
	return subject == StreamNames || strings.HasPrefix(subject, Prefix+"STREAM.INFO.") || strings.HasPrefix(subject, Prefix+"CONSUMER.INFO.")
}

// IsServed reports whether an answer of the API is from a JetStream that works. A refusal counts, unless it is temporary.
func IsServed(answer []byte) bool {
	err := Decode(answer, new(struct{}))
	e, isRefusal := errors.AsType[*Error](err)
	if isRefusal {
		return !IsTemporary(e) && !Is(err, ErrNotEnabled, ErrDisabled)
	}
	return err == nil && !IsLeaderless(answer)
}

// IsLeaderless reports whether an answer describes a stream or a consumer whose replicas have no working leader. A
// replica that is cut off from the others answers so, with its old state and without an error. If it was the leader, it
// names itself as that for up to 20 s, but the others are silent.
func IsLeaderless(answer []byte) bool {
	var info struct {
		Cluster struct {
			Leader   string `json:"leader"`
			Replicas []struct {
				Active time.Duration `json:"active"` // the time since its last message
			} `json:"replicas"`
		} `json:"cluster"`
	}
	if json.Unmarshal(answer, &info) != nil || len(info.Cluster.Replicas) == 0 {
		return false
	}
	others, silent := info.Cluster.Replicas, 0
	for _, r := range others {
		if r.Active >= replicaSilence {
			silent++
		}
	}
	hasMajority := 2*silent < len(others)+1
	return info.Cluster.Leader == "" || !hasMajority
}

// replicaSilence is the time after which a replica counts as unreachable. Replicas answer their leader every second.
const replicaSilence = 5 * time.Second
