package doctor

//vigil:pure

// Diagnose reports why subscribers to subject may receive nothing. subject may contain wildcards.
//
// account is the account in which the messages are published. "" is the account of the current user or,
// if that is unknown, any account. previous is an earlier snapshot, or nil. Diagnose sets StuckSince
// and SlowSince of the clients in current. To keep these times, pass current as previous in the next
// call.
func Diagnose(subject, account string, current, previous *Snapshot) Report {
	return diagnose(subject, account, current, previous).report
}

func diagnose(subject, account string, current, previous *Snapshot) *diagnosis {
	d := examine(subject, account, current, previous)
	d.checkUnqueriedHubs()
	d.noteUnseen()
	d.checkComplete()
	d.finish()
	return d
}
