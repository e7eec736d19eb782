package store

import "slices"

// A search for a rare subject reads many chunks that do not have it. The store remembers which
// subjects these chunks have: their summaries. Later searches, for any subject, then skip most of
// them. Summaries are only in memory, and a stream that is not searched has none.

// subjectHashes has a hash for each of some subjects. Different subjects can have the same hash: a
// search then reads a chunk without need.
type subjectHashes []uint16

// hashSubject is FNV-1a, folded to 16 bits.
func hashSubject[T string | []byte](subject T) uint16 {
	h := uint32(2166136261)
	for i := range len(subject) {
		h = (h ^ uint32(subject[i])) * 16777619
	}
	return uint16(h ^ h>>16)
}

// segmentSummary has the sorted hashes of each chunk of a segment, by the chunk's index. An element
// is nil or missing if the chunk has no summary.
type segmentSummary []subjectHashes

// excludes reports whether it is known that the chunk k has none of the wanted subjects. It returns
// false if wanted is nil.
func (s segmentSummary) excludes(k int, wanted subjectHashes) bool {
	if wanted == nil || k >= len(s) || s[k] == nil {
		return false
	}
	for _, hash := range wanted {
		if _, found := slices.BinarySearch(s[k], hash); found {
			return false
		}
	}
	return true
}

// summaries has the summaries of all streams of a store.
type summaries struct {
	bySegment map[*segment]segmentSummary
	// bytes is the approximate memory of all summaries since bySegment was last emptied.
	bytes int
	// Buffers for reuse.
	wanted, hashes subjectHashes
}

const (
	// maxSummaryBytes limits the memory for summaries. When they reach it, all are dropped. It is
	// enough for 8 GiB of messages with few subjects, or for 4 million messages whose subjects all
	// differ.
	maxSummaryBytes = 8 << 20
	// summaryOverhead is the memory for a summary in addition to its hashes, in bytes.
	summaryOverhead = 32
)

func (s *summaries) of(seg *segment) segmentSummary { return s.bySegment[seg] }

// add remembers the subjects of c, which is the chunk k of a segment. The chunk must get no more messages.
func (s *summaries) add(seg *segment, k int, c *chunk) {
	if known := s.of(seg); k < len(known) && known[k] != nil {
		return
	}
	if s.bySegment == nil || s.bytes >= maxSummaryBytes {
		s.bySegment, s.bytes = make(map[*segment]segmentSummary), 0
	}
	s.hashes = s.hashes[:0]
	for i := range c.starts {
		s.hashes = append(s.hashes, hashSubject(parseEntry(c.entry(i)).Subject))
	}
	slices.Sort(s.hashes)
	summary := s.of(seg)
	if missing := k + 1 - len(summary); missing > 0 {
		summary = append(summary, make(segmentSummary, missing)...)
	}
	summary[k] = slices.Clone(slices.Compact(s.hashes))
	s.bySegment[seg] = summary
	s.bytes += summaryOverhead + 2*len(summary[k])
}
