//go:build slow

package load

import (
	"bytes"
	"testing"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/worker"
)

func TestLatencyChecker(t *testing.T) {
	payload := worker.Payload(timeDigits + 4)
	m := Message{Subject: "a.b", SID: 1, Payload: payload}
	delivery := NATS{}.AppendDelivery(nil, m)
	var stream []byte
	for _, at := range []int{1_500_000, 2_000_000} {
		putDigits(payload[:timeDigits], at)
		stream = NATS{}.AppendDelivery(stream, m)
	}
	check := func(stream []byte, now time.Duration) (seconds []Histogram, frames int64, err error) {
		s := &latencyChecker{
			want: delivery, timeOffset: len(delivery) - len(payload) - 2, seconds: make([]Histogram, 4),
			now: func() time.Duration { return now },
		}
		_, err = s.check(append(bytes.Clone(stream), "MSG a"...))
		return s.seconds, s.count(), err
	}
	seconds, frames, err := check(stream, 2001*time.Millisecond)
	if err != nil || frames != 2 || seconds[2].total != 2 || seconds[2].Percentile(0.5) > 1200 || seconds[2].Percentile(1) < 501_000 {
		t.Errorf("%v: %d deliveries in second 2, from %v to %v µs", err, seconds[2].total, seconds[2].Percentile(0.5), seconds[2].Percentile(1))
	}
	if seconds, _, err := check(stream, -time.Second); err != nil || seconds[3].total != 2 {
		t.Errorf("before the round: %v, %d in the last", err, seconds[3].total)
	}
	for i := range stream {
		mutant := bytes.Clone(stream)
		mutant[i] ^= 0x40
		// A wrong first byte is for the receiver to judge.
		if _, frames, err := check(mutant, time.Second); err == nil && frames == 2 {
			t.Errorf("byte %d, %q, may be wrong", i, stream[i])
		}
	}
}
