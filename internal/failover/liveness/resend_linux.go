package liveness

import (
	"cmp"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"vigil/connection"
)

const (
	tcpRTOMax     = 44         // TCP_RTO_MAX_MS, since Linux 6.15
	resendMillis  = 1000       // its lowest value
	usualMillis   = 120_000    // its default
	timeoutMillis = 15 * 60000 // about Linux's default for TCP_USER_TIMEOUT, which would shrink with TCP_RTO_MAX_MS
)

// ResendOften makes the kernel repeat unacknowledged data every second, until undo is called. Otherwise it doubles that
// time up to 2 minutes, and shows only so late whether a connection has survived an outage.
//
// Kernels before Linux 6.15 refuse the option, and get limitGaps.
func ResendOften(nc net.Conn, loss *connection.Loss) (undo func()) {
	return resendOften(nc, loss, tcpRTOMax)
}

func resendOften(nc net.Conn, loss *connection.Loss, rtoMax int) (undo func()) {
	// Without a route, or with a closed window, the kernel sends probes in place of data, and gives up after 15 of them.
	if loss.Cause != connection.CauseHostGone || loss.TCP.Unacked == 0 {
		return func() {}
	}
	longest, longestErr := getTCP(nc, rtoMax)
	timeout, timeoutErr := getTCP(nc, unix.TCP_USER_TIMEOUT)
	if longestErr != nil && timeoutErr == nil && timeout == 0 { // the user's own timeout must stay
		return limitGaps(nc, loss.Evidence.LastHeard)
	}
	if longestErr != nil || timeoutErr != nil {
		return func() {}
	}
	if err := setTCP(nc, unix.TCP_USER_TIMEOUT, cmp.Or(timeout, timeoutMillis)); err != nil {
		return func() {}
	}
	_ = setTCP(nc, rtoMax, resendMillis)
	stop := everySecond(time.Second, func() { // those probes can also begin later, in a second outage
		gap := resendMillis
		tcp, _ := readTCPInfo(nc, 0, 0)
		if sendsProbes := tcp.Unacked == 0 && tcp.Unsent > 0; sendsProbes {
			gap = longest
		}
		_ = setTCP(nc, rtoMax, gap)
	})
	return func() { // the socket may be closed by now
		stop()
		_ = setTCP(nc, rtoMax, longest)
		_ = setTCP(nc, unix.TCP_USER_TIMEOUT, timeout)
	}
}

// keepResending is ResendOften for a socket that the program has closed, and whose data is unacknowledged. The caller must
// repeat the call, because the undo of ResendOften may still follow.
func keepResending(nc net.Conn) {
	if _, err := getTCP(nc, tcpRTOMax); err != nil {
		return
	}
	timeout, _ := getTCP(nc, unix.TCP_USER_TIMEOUT)
	if err := setTCP(nc, unix.TCP_USER_TIMEOUT, cmp.Or(timeout, timeoutMillis)); err == nil {
		_ = setTCP(nc, tcpRTOMax, resendMillis)
	}
}

// stopResending undoes keepResending. With the short gaps, 15 s of unanswered probes would end the socket.
func stopResending(nc net.Conn) {
	if gap, _ := getTCP(nc, tcpRTOMax); gap == resendMillis {
		_ = setTCP(nc, tcpRTOMax, usualMillis)
	}
	if timeout, _ := getTCP(nc, unix.TCP_USER_TIMEOUT); timeout == timeoutMillis {
		_ = setTCP(nc, unix.TCP_USER_TIMEOUT, 0)
	}
}

// limitedGap is also how long the program may be stopped during an outage, so it must not be shorter.
const limitedGap = 5 * time.Second

// limitGaps makes an older kernel repeat its data about every limitedGap, once its own gaps are longer. Linux 4.19 and later
// plan no attempt beyond TCP_USER_TIMEOUT, so limitGaps keeps that just ahead. If the program is stopped for limitedGap
// while the network is down, the kernel ends the connection.
func limitGaps(nc net.Conn, silentSince time.Time) (undo func()) {
	stop := everySecond(2*limitedGap-time.Since(silentSince), func() {
		timeout := time.Since(silentSince) + limitedGap
		_ = setTCP(nc, unix.TCP_USER_TIMEOUT, int(min(timeout.Milliseconds(), timeoutMillis)))
	})
	return func() {
		stop()
		_ = setTCP(nc, unix.TCP_USER_TIMEOUT, 0) // the socket may be closed by now
	}
}

// everySecond calls f after first, and then every second.
func everySecond(first time.Duration, f func()) (stop func()) {
	stopped := make(chan struct{})
	// Owned by the caller. Ends with stop, which waits until f has returned.
	go func() {
		for wait := first; ; wait = time.Second {
			select {
			case <-stopped:
				return
			case <-time.After(wait):
				f()
			}
		}
	}()
	return func() { stopped <- struct{}{} }
}

// SendUnsent makes the kernel try at once to send data that has waited for a route. If that fails, the data leaves at TCP's
// next attempt. Clearing TCP_CORK has that effect, even if it was not set.
func SendUnsent(nc net.Conn) { _ = setTCP(nc, unix.TCP_CORK, 0) }

func getTCP(nc net.Conn, option int) (value int, err error) {
	err = control(nc, func(fd int) (err error) {
		value, err = unix.GetsockoptInt(fd, unix.IPPROTO_TCP, option)
		return err
	})
	return value, err
}

func setTCP(nc net.Conn, option, value int) error {
	return control(nc, func(fd int) error { return unix.SetsockoptInt(fd, unix.IPPROTO_TCP, option, value) })
}
