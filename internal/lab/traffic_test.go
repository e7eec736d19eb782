//go:build slow

package lab

import "testing"

const snmpTable = `Ip: Forwarding InReceives OutRequests
Ip: 1 17 19
Icmp: InMsgs
Icmp: 3
`

func TestCounter(t *testing.T) {
	if n, err := readCounter(snmpTable, "Ip:", "OutRequests"); n != 19 || err != nil {
		t.Errorf("%d, %v", n, err)
	}
	for _, c := range [][2]string{{"Ip:", "InOctets"}, {"Udp:", "InReceives"}} {
		if n, err := readCounter(snmpTable, c[0], c[1]); err == nil {
			t.Errorf("%v: %d", c, n)
		}
	}
	if _, err := readCounter("Ip: A\nIp: many\n", "Ip:", "A"); err == nil {
		t.Error("no error for a counter with letters")
	}
}

const devTable = `Inter-|   Receive |  Transmit
 face |bytes    packets errs drop|bytes    packets errs drop
  eth0:     900       9    0    0      800       8    0    0
    lo:     116       2    0    0      116       2    0    0
`

func TestLoopback(t *testing.T) {
	if packets, bytes, err := readLoopback(devTable); packets != 2 || bytes != 116 || err != nil {
		t.Errorf("%d packets, %d bytes, %v", packets, bytes, err)
	}
	if _, _, err := readLoopback("  eth0: 900 9\n"); err == nil {
		t.Error("no error without a loopback interface")
	}
}

func FuzzCounter(f *testing.F) {
	f.Add(snmpTable, "Ip:", "InReceives")
	f.Add("Ip: A B\nIp: 1\n", "Ip:", "B")
	f.Add(devTable, "", "")
	f.Fuzz(func(t *testing.T, text, line, column string) {
		_, _ = readCounter(text, line, column)
		_, _, _ = readLoopback(text)
	})
}
