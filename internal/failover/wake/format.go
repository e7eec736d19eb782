package wake

//vigil:pure

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"vigil/internal/failover/wake/pairs"
)

// The file is a stored format, which docs/dev/BROKER.md describes.
const (
	header   = "vigil wake 1"
	maxPairs = 65536
)

var errOtherContent = fmt.Errorf(
	"the first line is not %q in UTF-8; choose another path, or remove the file", header)

// format returns the content of the file. It sorts all, so that equal sets give equal files.
func format(all []pairs.Pair) []byte {
	slices.SortFunc(all, func(a, b pairs.Pair) int {
		return cmp.Or(a.Remote.Compare(b.Remote), a.Local.Compare(b.Local))
	})
	text := []byte(header + "\n")
	for _, p := range all {
		text = p.Local.AppendTo(text)
		text = append(text, ' ')
		text = p.Remote.AppendTo(text)
		text = append(text, '\n')
	}
	return text
}

// parse returns the pairs of a file. It skips cut, damaged and repeated lines.
func parse(text string) ([]pairs.Pair, error) {
	text = strings.TrimPrefix(text, "\ufeff") // an editor's byte order mark
	if strings.TrimSpace(text) == "" {
		return nil, nil
	}
	first, rest, _ := strings.Cut(text, "\n")
	if strings.TrimSpace(first) != header {
		return nil, errOtherContent
	}
	var all []pairs.Pair
	seen := make(map[pairs.Pair]bool)
	for line := range strings.Lines(rest) {
		if p, ok := parseLine(line); ok && !seen[p] {
			seen[p] = true
			all = append(all, p)
		}
	}
	return all, nil
}

func parseLine(line string) (p pairs.Pair, ok bool) {
	isWhole := strings.HasSuffix(line, "\n") // a cut line could name another port
	local, remote, _ := strings.Cut(strings.TrimSpace(line), " ")
	// After an error the address is zero, which canPrompt refuses.
	p.Local, _ = netip.ParseAddrPort(local)
	p.Remote, _ = netip.ParseAddrPort(remote)
	return p, isWhole && canPrompt(p)
}

// canPrompt reports whether p belongs into the file.
func canPrompt(p pairs.Pair) bool {
	isSameFamily := p.Local.Addr().Is4() == p.Remote.Addr().Is4()
	return isSameFamily && isRouted(p.Local) && isRouted(p.Remote)
}

// isRouted excludes loopback clients, which crash with the host, and link-local ones, whose
// interface may have another number after a reboot.
func isRouted(a netip.AddrPort) bool {
	ip := a.Addr()
	return ip.IsGlobalUnicast() && !ip.Is4In6() && ip.Zone() == "" && a.Port() != 0
}
