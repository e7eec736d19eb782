//go:build race

package testenv

// Race reports whether the race detector is on. With it, code is about ten times slower and needs much more
// memory. It also empties each sync.Pool at random, so code allocates that normally does not.
const Race = true
