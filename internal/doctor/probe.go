package doctor

//vigil:pure

import (
	"fmt"
)

// Probe is the result of the message that --probe publishes.
type Probe struct {
	Nobody  bool   // there were no responders
	Replies int    // number of replies
	Stream  string // stream that stored the message
	Error   string
}

// probe returns the result of --probe. It returns nil if no message was published in the account of the
// diagnosis.
func (d *diagnosis) probe() *Probe {
	if p := d.current.Probe; p != nil && p.Error == "" && d.loggedInToAccount() {
		return p
	}
	return nil
}

// reportProbe reports the result of --probe.
func (d *diagnosis) reportProbe() {
	p := d.current.Probe
	if p == nil {
		return
	}
	f := Finding{Kind: kindProbe, Remedy: "if a certain program did not get it, look for that program among the subscribers"}
	switch {
	case p.Error != "":
		f.Level, f.Text = Unknown, "the probe message could not be published: "+p.Error
		f.Remedy = "log in as a user who may publish to the subject, or leave out --probe"
	case !d.loggedInToAccount():
		f.Text = "the probe message shows nothing: it was published in the account of this user"
		f.Remedy = "for --probe, log in as a user of the publishers' account"
	case p.Nobody:
		f.Level, f.Text = Critical, "the probe message reached no subscriber: the server has no matching subscription"
		f.Remedy = startSubscriber
	case p.Stream != "":
		f.Text = "the probe message was stored in stream " + printable(p.Stream)
		f.Remedy = "if a program did not get it, check its consumer"
	case p.Replies > 0:
		f.Text = fmt.Sprintf("the probe message was answered; replies: %d", p.Replies)
	default:
		f.Text = "the server found a subscriber for the probe message; there was no reply, which is normal unless the subscriber answers requests"
	}
	d.add(f)
}
