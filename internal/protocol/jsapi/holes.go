package jsapi

import "strconv"

// maxListedHoles limits the size of an answer with a stream's holes.
const maxListedHoles = 1000

// HasFewHoles reports whether the stream has holes, and their list is short.
func (s *StreamState) HasFewHoles() bool { return 0 < s.Holes() && s.Holes() <= maxListedHoles }

// HoleListSize returns the maximum size of that list, in bytes.
func (s *StreamState) HoleListSize() int {
	return int(s.Holes()) * len(strconv.FormatUint(s.LastSeq, 10)+",")
}
