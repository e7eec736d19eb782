package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"vigil/internal/lab/fault"
)

// ethernetHeader is the size of a packet's Ethernet header in bytes.
const ethernetHeader = 14

// traffic returns how many packets the host of a process has sent and received, and their bytes
// with Ethernet headers. It reads the counters of the IP layer. So it does not count frames that a switch sends to all
// hosts, which have nothing to do with the client's connection. Packets on loopback, between a client and its
// proxy, do not count either.
func traffic(pid int) (packets, bytes uint64, err error) {
	// Each file has one group of counters. The numbers of both directions are added.
	for _, count := range []struct {
		file, group string
		counters    []string
		sum         *uint64
	}{
		{"netstat", "IpExt:", []string{"InOctets", "OutOctets"}, &bytes},
		{"snmp", "Ip:", []string{"InReceives", "OutRequests"}, &packets},
	} {
		file := fmt.Sprintf("/proc/%d/net/%s", pid, count.file)
		text, err := os.ReadFile(file)
		if err != nil {
			return 0, 0, fmt.Errorf("lab: count bytes: %w", err)
		}
		for _, counter := range count.counters {
			n, err := readCounter(string(text), count.group, counter)
			if err != nil {
				return 0, 0, fmt.Errorf("lab: count bytes: %s: %w", file, err)
			}
			*count.sum += n
		}
	}
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", pid))
	if err != nil {
		return 0, 0, fmt.Errorf("lab: count bytes: %w", err)
	}
	localPackets, localBytes, err := readLoopback(string(text))
	if err != nil {
		return 0, 0, fmt.Errorf("lab: count bytes: %w", err)
	}
	packets, bytes = packets-2*localPackets, bytes-2*localBytes // the host has sent and received each of them
	return packets, bytes + packets*ethernetHeader, nil
}

// readLoopback returns the packets and bytes that the loopback interface has received, from the text of /proc/net/dev. The
// bytes have no Ethernet headers.
func readLoopback(text string) (packets, bytes uint64, err error) {
	for line := range strings.Lines(text) {
		if _, err := fmt.Sscanf(line, " lo:%d %d", &bytes, &packets); err == nil {
			return packets, bytes, nil
		}
	}
	return 0, 0, errors.New("no counters of the loopback interface")
}

// CountTraffic waits for d, and counts the packets that each client's host sends and receives meanwhile.
func (s *Stage) CountTraffic(ctx context.Context, d time.Duration) error {
	return s.Each(func(c *ClientProcess) error {
		began := time.Now()
		packets, bytes, err := traffic(c.Proc.PID())
		if err != nil {
			return err
		}
		if err := fault.Wait(ctx, d); err != nil {
			return err
		}
		morePackets, moreBytes, err := traffic(c.Proc.PID())
		took := time.Since(began).Seconds()
		c.PacketsPerS, c.BytesPerS = float64(morePackets-packets)/took, float64(moreBytes-bytes)/took
		return err
	})
}

// readCounter returns a counter from the text of /proc/net/snmp or /proc/net/netstat, such as "InReceives" of the group
// "Ip:". The text has two lines for each group: one with the names of the counters, and one with their values.
func readCounter(text, group, counter string) (uint64, error) {
	var names []string
	for line := range strings.Lines(text) {
		fields := strings.Fields(line)
		if len(fields) == 0 || fields[0] != group {
			continue
		}
		if names == nil {
			names = fields
			continue
		}
		for k, name := range names {
			if name == counter && k < len(fields) {
				return strconv.ParseUint(fields[k], 10, 64)
			}
		}
	}
	return 0, fmt.Errorf("no counter %s %s", group, counter)
}
