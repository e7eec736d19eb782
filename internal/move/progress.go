package move

//vigil:pure

import "fmt"

// Progress is how far the mirror has come. It counts sequences, so deleted messages count, too.
type Progress struct {
	First   uint64 // the origin's first sequence
	Reached uint64 // the mirror's last sequence
	Goal    uint64 // the origin's last sequence when this round of copying began
}

// percent returns the copied part. It is 100 only if the mirror has reached the goal.
func (p Progress) percent() int {
	before := max(p.First, 1) - 1
	switch {
	case p.Reached >= p.Goal:
		return 100
	case p.Reached <= before:
		return 0
	}
	return min(99, int(100*float64(p.Reached-before)/float64(p.Goal-before)))
}

// String returns a short line for a terminal.
func (p Progress) String() string {
	return fmt.Sprintf("%3d%% copied: sequence %d of %d", p.percent(), min(p.Reached, p.Goal), p.Goal)
}
