package doctor

//vigil:pure

import (
	"encoding/hex"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// Socket is the kernel's view of a connection, on the server's side.
type Socket struct {
	Unsent int  // bytes that the client's host has not acknowledged
	Resent int  // successive retransmissions or window probes without an answer
	Full   bool // the client's receive window is 0, and the kernel sends window probes
}

// parseSockets parses /proc/net/tcp or /proc/net/tcp6 of Linux. The keys are the remote addresses.
func parseSockets(table string) map[netip.AddrPort]*Socket {
	found := make(map[netip.AddrPort]*Socket)
	for line := range strings.Lines(table) {
		// The fields of a line are:
		//
		//	sl local_address rem_address st tx_queue:rx_queue tr:tm->when retrnsmt uid timeout …
		//
		// tr is the running timer: 04 is the one for window probes, which the kernel sends while the peer's
		// receive window is 0. timeout is the number of unanswered probes.
		f := strings.Fields(line)
		if len(f) < 9 || f[3] != "01" { // 01 is an established connection
			continue
		}
		remote, ok := parseAddress(f[2])
		if !ok {
			continue
		}
		txQueue, _, _ := strings.Cut(f[4], ":")
		timer, _, _ := strings.Cut(f[5], ":")
		unacked, err := strconv.ParseUint(txQueue, 16, 32)
		retransmits, err2 := strconv.ParseUint(f[6], 16, 32)
		zeroWindow := timer == "04"
		if zeroWindow {
			retransmits, err2 = strconv.ParseUint(f[8], 10, 32)
		}
		if err == nil && err2 == nil {
			found[remote] = &Socket{Unsent: int(unacked), Resent: int(retransmits), Full: zeroWindow}
		}
	}
	return found
}

// parseAddress parses an address in the kernel's format: hexadecimal words of four bytes, in the
// machine's byte order. It expects little-endian, which all platforms of Go on Linux servers use
// except s390x; there the doctor finds no sockets.
func parseAddress(text string) (netip.AddrPort, bool) {
	ip, port, _ := strings.Cut(text, ":")
	b, err := hex.DecodeString(ip)
	number, err2 := strconv.ParseUint(port, 16, 16)
	if err != nil || err2 != nil || len(b) != 4 && len(b) != 16 {
		return netip.AddrPort{}, false
	}
	for word := range slices.Chunk(b, 4) {
		slices.Reverse(word)
	}
	addr, _ := netip.AddrFromSlice(b)
	return netip.AddrPortFrom(addr.Unmap(), uint16(number)), true
}

// Sockets sets the Socket of each client whose connection is in one of the tables, the texts of
// /proc/net/tcp and tcp6. They have the connections of a server on the same host, in the same
// network namespace.
func (s *Snapshot) Sockets(tables ...string) {
	for _, table := range tables {
		known := parseSockets(table)
		for i := range s.Servers {
			for c := range s.Servers[i].Clients {
				client := &s.Servers[i].Clients[c]
				if ip, err := netip.ParseAddr(client.IP); err == nil && client.Stop == nil {
					if socket := known[netip.AddrPortFrom(ip.Unmap(), uint16(client.Port))]; socket != nil {
						client.Socket = socket
					}
				}
			}
		}
	}
}
