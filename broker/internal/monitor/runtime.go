package monitor

import (
	"net/url"
	"runtime"
)

// This file has the answers about the inside of the broker's process.

// plainText is an answer that is sent as it is, and not as JSON.
type plainText []byte

// stacksz returns the answer to /stacksz: the stacks of all goroutines, cut off after maxAnswer bytes.
func stacksz() plainText {
	for size := 64 << 10; ; size *= 2 {
		text := make([]byte, size)
		if n := runtime.Stack(text, true); n < size || size >= maxAnswer {
			return text[:n]
		}
	}
}

// ipqueuesz returns the answer to /ipqueuesz. nats-server lists the queues between its goroutines there.
// Vigil's broker has none of them, so the answer is empty.
func ipqueuesz(q url.Values) (struct{}, error) {
	p := query{values: q}
	p.boolean("all")
	return struct{}{}, p.err
}

// expvarz is the answer to ExpvarRequest and /debug/vars. The command line is always empty, because it
// can have passwords.
type expvarz struct {
	Memory      runtime.MemStats `json:"memstats"`
	CommandLine [0]string        `json:"cmdline"`
}

func newExpvarz() *expvarz {
	answer := new(expvarz)
	runtime.ReadMemStats(&answer.Memory)
	return answer
}
