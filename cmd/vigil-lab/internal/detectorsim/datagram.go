package detectorsim

//vigil:pure

import (
	"math/rand/v2"
	"time"
)

// datagrams is a network that loses and delays each datagram independently. There can be periods of higher
// loss. The peer can pause, and then answers after the pause.
type datagrams struct {
	rng         *rand.Rand
	loss        float64 // probability of a loss, in each direction
	roundTrip   distribution
	lossPeriods episodes // periods of higher loss
	periodLoss  float64  // probability of a loss in such a period, in each direction
	pauses      episodes // pauses of the peer

	dead    bool
	answers answers
}

// send implements network. It decides at once whether the probe or its answer is lost, and when the answer arrives.
func (d *datagrams) send(now time.Duration) {
	loss := d.loss
	if _, bad := d.lossPeriods.advanceTo(now); bad {
		loss = d.periodLoss
	}
	roundTrip := d.roundTrip(d.rng)
	bothArrive := (1 - loss) * (1 - loss) // the probability that neither the probe nor its answer is lost
	if d.dead || loss > 0 && d.rng.Float64() >= bothArrive {
		return
	}
	answeredAt := now + roundTrip/2
	if end, paused := d.pauses.advanceTo(answeredAt); paused {
		answeredAt = end
	}
	d.answers.add(answer{at: answeredAt + roundTrip - roundTrip/2, answered: answeredAt, probeSent: now})
}

func (d *datagrams) next() time.Duration { return d.answers.next() }

func (d *datagrams) advance() (arrival, bool) { return d.answers.take() }

func (d *datagrams) killPeer(now time.Duration) {
	d.dead = true
	d.answers.dropUnsent(now)
}

// reconnect does nothing, because datagrams have no connection: late answers still arrive.
func (d *datagrams) reconnect(time.Duration) {}
