package fault

//vigil:pure

import (
	"fmt"
	"time"
)

const (
	// MaxDelay is the longest Delay of an Impairment. It limits the number of frames that a delayed
	// link must store.
	MaxDelay = time.Minute
	// DefaultQueue is the Queue that is used if an Impairment has a Rate, but Queue is 0. It is in
	// bytes, and holds the data of half a second at 1 Mbit/s.
	DefaultQueue = 64 << 10
	// maxRate is the largest Rate, in bits per second. Virtual links are not faster.
	maxRate = 100e9
	// minRate is the smallest Rate, in bits per second. A frame of 1,500 bytes then takes 12 s.
	minRate = 1000
	// maxQueue is the largest Queue, in bytes.
	maxQueue = 64 << 20
	// minMTU and maxMTU are the limits of MTU, in bytes. Every host must accept packets of minMTU
	// bytes, and no IP packet is longer than maxMTU.
	minMTU = 68
	maxMTU = 65535
)

// Impairment describes the faults of a link in one direction. The zero value is a perfect link.
type Impairment struct {
	// Loss is the share of frames that are dropped at random: 0 drops none, 0.05 drops 5 %, 1 drops
	// all.
	Loss float64
	// MTU is the longest IP packet that passes, in bytes. Longer packets are dropped, and the
	// sender gets no ICMP message. This simulates a path whose routers do not report their MTU (RFC
	// 2923, section 2.1). 0 means no limit; otherwise it is at least 68, as in RFC 791.
	MTU int
	// Rate is the maximum rate, in bits per second of Ethernet frames. 0 means no limit; otherwise
	// it is at least 1,000.
	Rate int64
	// Queue is the number of bytes that may wait for a link with a Rate. Packets above that are
	// dropped. 0 means DefaultQueue.
	Queue int
	// Delay is the delay of each frame, up to MaxDelay. The simulation itself adds about 0.1 ms to
	// Delay, or some milliseconds if all CPUs are busy.
	Delay time.Duration
	// Jitter makes the delay random: each frame gets a delay from Delay-Jitter to Delay+Jitter. It
	// must not be larger than Delay. Without Reorder, a frame never leaves before the previous one, so
	// its delay can be longer.
	Jitter time.Duration
	// Reorder lets a frame overtake a previous one that has a longer delay. If it is false, frames
	// arrive in the order in which they were sent.
	Reorder bool
}

// validate returns an error if im is invalid.
func (im Impairment) validate() error {
	switch {
	case !(im.Loss >= 0 && im.Loss <= 1): // NaN, too
		return fmt.Errorf("loss %v is not within 0 to 1", im.Loss)
	case im.MTU != 0 && (im.MTU < minMTU || im.MTU > maxMTU):
		return fmt.Errorf("MTU %d is neither 0 nor within %d to %d bytes", im.MTU, minMTU, maxMTU)
	case im.Rate != 0 && (im.Rate < minRate || im.Rate > maxRate):
		return fmt.Errorf("rate %d is neither 0 nor within %d to %.0f bits per second", im.Rate, minRate, maxRate)
	case im.Queue < 0 || im.Queue > maxQueue:
		return fmt.Errorf("queue %d is not within 0 to %d bytes", im.Queue, maxQueue)
	case im.Delay < 0 || im.Delay > MaxDelay:
		return fmt.Errorf("delay %v is not within 0 to %v", im.Delay, MaxDelay)
	case im.Jitter < 0 || im.Jitter > im.Delay:
		return fmt.Errorf("jitter %v is not within 0 and the delay, %v", im.Jitter, im.Delay)
	}
	return nil
}

// queue returns Queue, or its default.
func (im Impairment) queue() int {
	if im.Queue == 0 {
		return DefaultQueue
	}
	return im.Queue
}

// needsSingleFrames reports whether the kernel must split TCP segments into single frames. Without this,
// it sends up to 64 KiB as one large frame, and a single loss would drop all of it.
func (im Impairment) needsSingleFrames() bool { return im.Loss > 0 || im.MTU > 0 || im.Delay > 0 }
