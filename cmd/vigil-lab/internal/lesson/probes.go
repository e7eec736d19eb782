package lesson

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math"
	"net"
	"sync"
	"time"

	"vigil/heartbeat"
	"vigil/internal/lab/fault"
)

// Probes answers the lesson's second question: why does a heartbeat send several probes before it reports
// a dead peer, and what do they cost? It sends UDP probes over links that lose some of them, and counts
// how often several probes in a row are unanswered. Each such case would be a false alarm. It also counts
// the bytes of a heartbeat over TCP. Zero fields have defaults.
type Probes struct {
	// Loss has one link for each element: the share of frames that the link loses in each direction.
	// Nil means two links, with 0.1 and 0.2.
	Loss []float64
	// Count is the number of probes for each link. 0 means 4000.
	Count int
}

func (p Probes) withDefaults() Probes {
	if p.Loss == nil {
		p.Loss = []float64{0.1, 0.2}
	}
	if p.Count == 0 {
		p.Count = 4000
	}
	return p
}

const (
	// probeInterval is the time between two probes.
	probeInterval = time.Millisecond
	// answerTimeout is how long Run waits for answers after the last probe.
	answerTimeout = 500 * time.Millisecond
	// maxInARow is the largest number of unanswered probes in a row that Run counts.
	maxInARow = 4
)

// Validate returns an error if p is invalid.
func (p Probes) Validate() error {
	p = p.withDefaults()
	if len(p.Loss) > maxLinks {
		return fmt.Errorf("lesson: probes: %d links: want up to %d", len(p.Loss), maxLinks)
	}
	for _, loss := range p.Loss {
		if !(loss >= 0 && loss < 1) {
			return fmt.Errorf("lesson: probes: loss %v: want 0 to less than 1", loss)
		}
	}
	if p.Count < maxInARow || p.Count > maxProbes {
		return fmt.Errorf("lesson: probes: count %d: want %d to %d", p.Count, maxInARow, maxProbes)
	}
	return nil
}

// Length returns how long Run takes.
func (p Probes) Length() time.Duration {
	return time.Duration(p.withDefaults().Count)*probeInterval + answerTimeout + (1+measuredExchanges)*delayedAck
}

// LossyLink is the result for one link.
type LossyLink struct {
	Loss float64 `json:"loss"`
	// Probes is the number of sent probes, and Lost the number of unanswered ones.
	Probes int `json:"probes"`
	Lost   int `json:"lost"`
	// Mistaken[n] is the share of cases in which n+1 probes in a row were all unanswered: the rate of
	// false alarms of a heartbeat with n+1 probes. Computed has the same rate according to the formula
	// (1-(1-loss)²)ⁿ⁺¹.
	Mistaken [maxInARow]float64 `json:"mistaken"`
	Computed [maxInARow]float64 `json:"computed"`
}

// Cost is the cost of a heartbeat on a TCP connection without other data.
type Cost struct {
	Heartbeat string `json:"heartbeat"`
	// Bytes is the size of a probe. Its answer has the same size.
	Bytes int `json:"bytes"`
	// Frames is the average number of frames for a probe, its answer and their acknowledgements. Wire
	// is the size of these frames in bytes, with Ethernet headers. Both are measured on the peer's link.
	Frames float64 `json:"frames"`
	Wire   float64 `json:"wire"`
	// EveryS is the time between two probes on an idle connection, in seconds. BytesPerS is Wire /
	// EveryS.
	EveryS    float64 `json:"every_s"`
	BytesPerS float64 `json:"bytes_per_s"`
}

// ProbeFindings has the results of both measurements.
type ProbeFindings struct {
	Links []LossyLink
	Costs []Cost
}

// measuredExchanges is the number of probes over which the cost is averaged.
const measuredExchanges = 20

// Run measures first the costs, and then all links concurrently. This process must have been started by
// fault.RunIsolated.
func (p Probes) Run(ctx context.Context) (found ProbeFindings, err error) {
	p = p.withDefaults()
	if err := p.Validate(); err != nil {
		return found, err
	}
	found.Costs = heartbeatCosts()
	err = withCompanions(ctx, len(found.Costs), func(c *companion) error { return found.Costs[c.index].measure(ctx, c) })
	if err != nil {
		return found, fmt.Errorf("lesson: probes: cost: %w", err)
	}
	found.Links = make([]LossyLink, len(p.Loss))
	err = withCompanions(ctx, len(p.Loss), func(c *companion) (err error) {
		loss := p.Loss[c.index]
		if err := c.host.Impair(fault.Both, fault.Impairment{Loss: loss}); err != nil {
			return err
		}
		found.Links[c.index], err = p.probe(ctx, c.address, loss)
		return err
	})
	if err != nil {
		return found, fmt.Errorf("lesson: probes: %w", err)
	}
	return found, nil
}

const (
	maxProbes = 1_000_000 // the maximum of Probes.Count; it limits the duration of a run
	maxLinks  = 100       // the maximum length of Probes.Loss; each link needs a virtual host
)

// A datagram of package udp has a mark of 4 bytes and a nonce. Normally the nonce is random. Here it is
// the number of the probe.
const (
	probeMark  = "VHB?"
	answerMark = "VHB!"
	nonceSize  = 12
)

// probe sends all probes over one link and counts the unanswered ones.
func (p Probes) probe(ctx context.Context, address string, loss float64) (LossyLink, error) {
	conn, err := net.Dial("udp", address)
	if err != nil {
		return LossyLink{}, err
	}
	defer conn.Close()
	answered := make([]bool, p.Count)
	var reading sync.WaitGroup
	// This goroutine ends when probe closes the socket. probe waits for it.
	reading.Go(func() {
		buf := make([]byte, 64)
		for {
			n, err := conn.Read(buf)
			if err != nil {
				return
			}
			if k, ok := decodeAnswer(buf[:n]); ok && k < uint64(len(answered)) {
				answered[k] = true
			}
		}
	})
	err = p.sendProbes(ctx, conn)
	conn.Close()
	reading.Wait()
	return countLost(loss, answered), err
}

// sendProbes sends all probes, and waits for the last answers.
func (p Probes) sendProbes(ctx context.Context, conn net.Conn) error {
	tick := time.NewTicker(probeInterval)
	defer tick.Stop()
	for k := range p.Count {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
		if _, err := conn.Write(encodeProbe(uint64(k))); err != nil {
			return err
		}
	}
	return fault.Wait(ctx, answerTimeout)
}

// encodeProbe returns the probe with the number k.
func encodeProbe(k uint64) []byte {
	b := append([]byte(probeMark), make([]byte, nonceSize)...)
	binary.BigEndian.PutUint64(b[len(b)-8:], k)
	return b
}

// decodeAnswer returns the number of the probe that b answers. It returns false if b is not an answer.
func decodeAnswer(b []byte) (uint64, bool) {
	if len(b) != len(answerMark)+nonceSize || !bytes.HasPrefix(b, []byte(answerMark)) {
		return 0, false
	}
	return binary.BigEndian.Uint64(b[len(b)-8:]), true
}

// countLost computes the result of a link. answered has an element for each probe.
func countLost(loss float64, answered []bool) LossyLink {
	l := LossyLink{Loss: loss, Probes: len(answered)}
	inARow, mistaken := 0, [maxInARow]int{}
	for _, ok := range answered {
		if ok {
			inARow = 0
			continue
		}
		l.Lost++
		inARow++
		for n := range min(inARow, maxInARow) {
			mistaken[n]++ // the latest n+1 probes are all unanswered
		}
	}
	once := 1 - (1-loss)*(1-loss) // the probability that a probe or its answer is lost
	for n := range maxInARow {
		if runs := len(answered) - n; runs > 0 {
			l.Mistaken[n] = float64(mistaken[n]) / float64(runs)
		}
		l.Computed[n] = math.Pow(once, float64(n+1))
	}
	return l
}

// heartbeatCosts returns a Cost for each heartbeat that is measured, without the results: the lesson's
// messages, and NATS's PING and PONG.
func heartbeatCosts() []Cost {
	lesson := clientSchedule(1).Idle.Seconds()
	return []Cost{
		{Heartbeat: "the lesson's, 10 s", Bytes: MessageSize, EveryS: lesson},
		{Heartbeat: "NATS' PING, as often", Bytes: len("PING\r\n"), EveryS: lesson},
		{Heartbeat: "NATS' PING, Vigil's default", Bytes: len("PING\r\n"), EveryS: heartbeat.Default().Idle.Seconds()},
	}
}

// measure measures the cost on a connection without other data.
func (c *Cost) measure(ctx context.Context, peer *companion) error {
	var dialer net.Dialer
	conn, err := dialer.DialContext(ctx, "tcp", peer.address)
	if err != nil {
		return err
	}
	defer conn.Close()
	// After each exchange there is a pause. Without it, the next probe would carry the acknowledgement,
	// and there would be fewer frames. The first exchange is not counted, because it also completes the
	// opening of the connection.
	exchange := func() error {
		if err := echo(conn, make([]byte, c.Bytes)); err != nil {
			return err
		}
		return fault.Wait(ctx, delayedAck)
	}
	if err := exchange(); err != nil {
		return err
	}
	frames, bytes, err := peer.host.Traffic()
	for range measuredExchanges {
		if err == nil {
			err = exchange()
		}
	}
	if err != nil {
		return err
	}
	nowFrames, nowBytes, err := peer.host.Traffic()
	if err != nil {
		return err
	}
	c.Frames = float64(nowFrames-frames) / measuredExchanges
	c.Wire = float64(nowBytes-bytes) / measuredExchanges
	c.BytesPerS = c.Wire / c.EveryS
	return nil
}

// delayedAck is longer than Linux delays an acknowledgement.
const delayedAck = 60 * time.Millisecond

// Verdict returns an error if the measured rates differ from the computed ones by more than chance
// explains. The formula is only right if the losses are independent.
func (f ProbeFindings) Verdict() error {
	for _, l := range f.Links {
		for n := range maxInARow {
			// Groups of probes overlap, so their results are not independent: if n probes in a row are
			// unanswered, the next group needs only one more unanswered probe.
			p, dependence := l.Computed[n], 1.0
			for k := range n {
				dependence += 2 * l.Computed[k]
			}
			deviation := math.Sqrt(p * (1 - p) * dependence / float64(l.Probes))
			// If less than one case is expected, a few cases can still be chance.
			allowed := 6*deviation + 6/float64(l.Probes)
			if math.Abs(l.Mistaken[n]-p) > allowed {
				return fmt.Errorf("lesson: probes: at %.0f %% loss, %d probes in a row were unanswered in %s of the cases, want %s ± %s",
					100*l.Loss, n+1, formatShare(l.Mistaken[n]), formatShare(p), formatShare(allowed))
			}
		}
	}
	return nil
}
