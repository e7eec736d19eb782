package service

import "time"

// SourceInfo describes how far a stream has copied another one, its origin. It is for mirrors and
// sources.
type SourceInfo struct {
	Name     string `json:"name"` // of the origin
	External any    `json:"external,omitempty"`
	// Lag is the number of messages that are not copied yet.
	Lag uint64 `json:"lag"`
	// Seq is the sequence that the last copied message has in the origin. It is 0 for a mirror.
	Seq uint64 `json:"seq,omitempty"`
	// Active is the time since the last contact with the origin, or -1 before the first one.
	Active time.Duration `json:"active"`
	// Error is the reason why no messages are copied, or nil.
	Error         error  `json:"error,omitempty"`
	FilterSubject string `json:"filter_subject,omitempty"`
	Transforms    any    `json:"subject_transforms,omitempty"`
}
