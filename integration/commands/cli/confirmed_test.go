//go:build slow

package cli_test

import (
	"io"
	"strings"
	"testing"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
)

// The first message is delivered, but the connection of its publisher is reset before the confirmation arrives.
func TestConfirmedAndDropRepeats(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	once := start(t, nil, "", "sub", "-s", b.URL(), "s", "--raw", "--drop-repeats", "--count", "2")
	all := start(t, nil, "", "sub", "-s", b.URL(), "s", "--raw", "--count", "3")
	stdin, input := io.Pipe()
	defer input.Close()
	pub := startWith(t, nil, nil, stdin, "pub", "-s", b.URL(), "s", "-", "--confirmed", "--connection-name", "pub")
	pub.stderr.awaitText(t, "connected")
	b.AwaitSubscribers(t, "s", 2)

	b.Client("pub").BlackHole(t, brokertest.FromBroker)
	testenv.MustGet[int](t)(io.WriteString(input, "1\n"))
	once.stdout.awaitText(t, "1\n")
	all.stdout.awaitText(t, "1\n")
	b.Client("pub").Reset(t)
	b.Client("pub").Heal(t)
	testenv.MustGet[int](t)(io.WriteString(input, "2\n"))
	input.Close()

	for _, p := range []*process{pub, once, all} {
		p.wantStatus(t, 0)
	}
	if got := strings.Fields(once.stdout.String() + "and " + all.stdout.String()); strings.Join(got, " ") != "1 2 and 1 1 2" {
		t.Errorf("printed %q", got)
	}
}
