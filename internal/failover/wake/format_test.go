package wake

import (
	"math/rand/v2"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"

	"vigil/internal/failover/wake/pairs"
	"vigil/internal/testenv"
)

// No test of this package opens a socket. Those with packets are in integration/reconnect/wake.

func pairOf(local, remote string) pairs.Pair {
	return pairs.Pair{Local: netip.MustParseAddrPort(local), Remote: netip.MustParseAddrPort(remote)}
}

func TestSampleOfVersion1(t *testing.T) {
	sample := string(testenv.MustGet[[]byte](t)(os.ReadFile("testdata/version1.wake")))
	want := []pairs.Pair{
		pairOf("192.0.2.2:4222", "198.51.100.7:37140"),
		pairOf("[2001:db8::2]:4222", "[2001:db8:1::7]:51200"),
	}
	edited := "\ufeff" + strings.ReplaceAll(sample, "\n", " \r\n")
	for _, text := range []string{sample, edited} {
		if got, err := parse(text); err != nil || !slices.Equal(got, want) {
			t.Errorf("parse(%q) = %v, %v", text, got, err)
		}
	}
	if got := string(format(want)); got != sample {
		t.Errorf("format returns %q", got)
	}
}

var badLines = []string{
	"", "\x00\x00\x00", "192.0.2.2:4222", "192.0.2.2:4222 client.example:1", "192.0.2.2:4222 192.0.2.3:1 x",
	"192.0.2.2:4222 192.0.2.3:0", "192.0.2.2:4222 192.0.2.3:65536", "0.0.0.0:4222 192.0.2.3:1",
	"192.0.2.2:4222 127.0.0.1:1", "192.0.2.2:4222 169.254.0.9:1", "192.0.2.2:4222 224.0.0.1:1",
	"192.0.2.2:4222 [2001:db8::3]:1", "[2001:db8::2]:4222 [::ffff:192.0.2.3]:1",
	"[2001:db8::2]:4222 [fe80::3]:1", "[2001:db8::2]:4222 [2001:db8::3%eth0]:1",
}

// A file with bad and repeated lines is cut at a random place. The result has exactly the good lines before that.
func TestDamagedFiles(t *testing.T) {
	for seed := range uint64(500) {
		random := rand.New(rand.NewPCG(seed, 0))
		size := len(header) + random.IntN(2000)
		text := header + "\n"
		var want []pairs.Pair
		for len(text) < size {
			if random.IntN(3) == 0 {
				text += badLines[random.IntN(len(badLines))] + "\n"
				continue
			}
			p := client(30000 + random.IntN(30))
			if random.IntN(2) == 0 {
				p.Local = netip.MustParseAddrPort("[2001:db8::2]:4222")
				p.Remote = netip.AddrPortFrom(p.Local.Addr().Next(), p.Remote.Port())
			}
			text += strings.TrimPrefix(string(format([]pairs.Pair{p})), header+"\n")
			if len(text) <= size && !slices.Contains(want, p) {
				want = append(want, p)
			}
		}
		if got, err := parse(text[:size]); err != nil || !slices.Equal(got, want) {
			t.Fatalf("seed %d: got %v, %v, want %v", seed, got, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	f.Add(string(format(clients(3))) + strings.Join(badLines, "\n"))
	f.Fuzz(func(t *testing.T, text string) {
		first, _ := parse(text)
		second, err := parse(string(format(first)))
		if err != nil || !slices.Equal(first, second) {
			t.Errorf("%v is read again as %v, %v", first, second, err)
		}
	})
}
