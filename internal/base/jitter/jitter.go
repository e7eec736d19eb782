// Package jitter has the random numbers that keep many clients from acting at the same moment. A test can fix them.
package jitter

import (
	"math/rand/v2"
	"sync/atomic"
	"time"
)

var isFixed atomic.Bool

// Fix makes all later results in this process repeatable. It is only for tests.
func Fix() { isFixed.Store(true) }

// Below returns a duration from 0 up to limit, without limit itself. limit must be positive.
func Below(limit time.Duration) time.Duration {
	if isFixed.Load() {
		return limit / 2
	}
	return rand.N(limit)
}

// New returns a generator for one goroutine.
func New() *rand.Rand {
	if isFixed.Load() {
		return rand.New(rand.NewPCG(1, 1))
	}
	return rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64()))
}
