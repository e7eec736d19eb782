package merge

// misjudgement is a Standing that does not fit the model's lines.
type misjudgement string

const (
	notComplete     misjudgement = "the lines are not complete in the end"
	secondWasBehind misjudgement = "the second line was behind"
	mainWasBehind   misjudgement = "the main line was behind"
	notInStep       misjudgement = "the lines are not in step in time"
	cutNotSeen      misjudgement = "the main line is not behind in time"
)

// knownMisjudgements has the seeds that reach the limits in docs/dev/FAILOVER.md. Only VIGIL_TEST=long gets to them. Each
// must show its misjudgement, and pass all other checks, also those of the delivered messages.
var knownMisjudgements = map[uint64]misjudgement{
	// The main line pauses soon after the start, and a new message is equal to one from the start.
	207502: notComplete, 518102: notComplete, 698602: notComplete, 953002: notComplete, 979702: notComplete,
	// A pause is too short for a late PONG, so equal messages in the server's routes look overdue.
	289403: secondWasBehind, 596903: secondWasBehind, 990903: secondWasBehind,
	// Equal messages wait in a stalled route.
	329405: mainWasBehind, 867005: mainWasBehind,
	// After a pause, the main line brings a backlog from before the second line's start. Only 268611 has no equal messages.
	169211: notComplete, 268611: notComplete, 636211: notComplete, 690911: notComplete, 919311: notComplete, 942011: notComplete,
	// Equal messages from the start delay the right judgement.
	107311: notInStep, 366708: cutNotSeen,
}

// misjudge fails the trial, unless its seed is known for m.
func (r *trial) misjudge(m misjudgement) {
	if m == r.known {
		r.hasMisjudged = true
		return
	}
	r.failf("%s", m)
}

func (r *trial) checkKnownMisjudgement() {
	if r.known != "" && !r.hasMisjudged {
		r.failf("the merge now judges right: remove the seed from knownMisjudgements")
	}
}
