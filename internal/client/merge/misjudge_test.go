package merge

// misjudgement is a Standing that does not fit the model's lines.
type misjudgement string

const (
	incompleteAtEnd misjudgement = "the lines are not complete in the end"
	secondWasBehind misjudgement = "the second line was behind"
	mainWasBehind   misjudgement = "the main line was behind, for at most a second"
	inStepLate      misjudgement = "the lines were in step too late"
	cutSeenLate     misjudgement = "the cut was not detected in time"
)

// knownMisjudgements has the seeds that reach the limits in docs/dev/FAILOVER.md. Only VIGIL_TEST=long gets to them. Each
// must show its misjudgement, recover from it, and pass all other checks of its fault.
var knownMisjudgements = map[uint64]misjudgement{
	// The main line pauses soon after the start, and a new message is equal to one from the start.
	207502: incompleteAtEnd, 518102: incompleteAtEnd, 698602: incompleteAtEnd,
	953002: incompleteAtEnd, 979702: incompleteAtEnd,
	// A pause is too short for a late PONG, so equal messages in the server's routes look overdue.
	289403: secondWasBehind, 596903: secondWasBehind, 990903: secondWasBehind,
	// Equal messages wait in a stalled route.
	329405: mainWasBehind, 867005: mainWasBehind,
	// After a pause, the main line brings a backlog from before the second line's start. Only 268611 has no equal messages.
	169211: incompleteAtEnd, 268611: incompleteAtEnd, 636211: incompleteAtEnd,
	690911: incompleteAtEnd, 919311: incompleteAtEnd, 942011: incompleteAtEnd,
	// Equal messages from the start delay the right judgement.
	107311: inStepLate, 366708: cutSeenLate,
}

// misjudge fails the trial, unless knownMisjudgements lists m for its seed.
func (r *trial) misjudge(m misjudgement) {
	if m == r.known {
		r.hasMisjudged = true
		return
	}
	r.failf("%s", m)
}

// expectSoon fails the trial if a late judgement does not come within two more waits for a copy.
func (r *trial) expectSoon(failure string, holds func() bool) {
	if !r.await(2*copyWait+r.pongWait(), holds) {
		r.failf("%s", failure)
	}
}

func (r *trial) checkNewMessageCompletes() {
	r.publish(0)
	r.expectSoon("a new message does not complete the lines", func() bool { return r.standing.IsComplete() })
}

func (r *trial) checkKnownMisjudgement() {
	if r.known != "" && !r.hasMisjudged {
		r.failf("the merge now judges right: remove the seed from knownMisjudgements")
	}
}
