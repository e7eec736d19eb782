package liveness

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"

	"vigil/connection"
	"vigil/internal/testenv"
)

func dialLoopback(t *testing.T) net.Conn {
	t.Helper()
	l := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	t.Cleanup(func() { l.Close() })
	nc := testenv.MustGet[net.Conn](t)(net.Dial("tcp", l.Addr().String()))
	t.Cleanup(func() { nc.Close() })
	return nc
}

func wantOption(t *testing.T, when string, nc net.Conn, option, want int) {
	t.Helper()
	got, err := getTCP(nc, option)
	if err != nil || got != want {
		t.Errorf("%s: option %d is %d (error %v), want %d", when, option, got, err, want)
	}
}

var cutOff = &connection.Loss{Cause: connection.CauseHostGone, TCP: connection.TCPEvidence{Known: true, Unacked: 1}}

func TestResendOften(t *testing.T) {
	nc := dialLoopback(t)
	longest, err := getTCP(nc, tcpRTOMax)
	if err != nil {
		t.Skipf("TCP_RTO_MAX_MS needs Linux 6.15: %v", err)
	}
	for own, inOutage := range map[int]int{0: timeoutMillis, 7000: 7000} {
		testenv.Must(t, setTCP(nc, unix.TCP_USER_TIMEOUT, own))
		undo := ResendOften(nc, cutOff)
		wantOption(t, "in the outage", nc, tcpRTOMax, resendMillis)
		wantOption(t, "in the outage", nc, unix.TCP_USER_TIMEOUT, inOutage)
		undo()
		wantOption(t, "afterwards", nc, tcpRTOMax, longest)
		wantOption(t, "afterwards", nc, unix.TCP_USER_TIMEOUT, own)
	}

	ResendOften(nc, &connection.Loss{Cause: connection.CauseHostGone})
	wantOption(t, "without a route", nc, tcpRTOMax, longest)
	ResendOften(nc, &connection.Loss{Cause: connection.CauseNotReading, TCP: cutOff.TCP})
	wantOption(t, "with a closed window", nc, tcpRTOMax, longest)
}

func TestStopResendingRestoresTheDefaults(t *testing.T) {
	nc := dialLoopback(t)
	if _, err := getTCP(nc, tcpRTOMax); err != nil {
		t.Skipf("TCP_RTO_MAX_MS needs Linux 6.15: %v", err)
	}
	keepResending(nc)
	wantOption(t, "in the outage", nc, tcpRTOMax, resendMillis)
	wantOption(t, "in the outage", nc, unix.TCP_USER_TIMEOUT, timeoutMillis)
	stopResending(nc)
	wantOption(t, "afterwards", nc, tcpRTOMax, usualMillis)
	wantOption(t, "afterwards", nc, unix.TCP_USER_TIMEOUT, 0)
}

// Each kernel refuses an unknown option, as an old one refuses TCP_RTO_MAX_MS.
func TestRefusedOptionChangesNothing(t *testing.T) {
	const unknown = 9999
	nc := dialLoopback(t)
	undo := resendOften(nc, cutOff, unknown)
	wantOption(t, "in the outage", nc, unix.TCP_USER_TIMEOUT, 0)
	undo()
	wantOption(t, "afterwards", nc, unix.TCP_USER_TIMEOUT, 0)
}
