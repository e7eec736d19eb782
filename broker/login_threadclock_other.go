//go:build !linux

package broker

func newThreadClock() (cpuClock, error) { return nil, errNoThreadClock }
