package liveness

import (
	"net"
	"time"

	"vigil/connection"
)

// maxKeepAlives is Linux's maximum of unanswered keep-alives. The host decides much sooner whether to close the connection.
const maxKeepAlives = 127

// KeepAlive makes the kernel check that a connection which is stale with loss is still acknowledged. Such a connection gets no
// PINGs, so a power loss or a reboot during a pause would stay hidden. Keep-alives cost the server's process nothing.
//
// They can stay on after a recovery: a connection that works is never silent for that long.
func KeepAlive(nc net.Conn, loss *connection.Loss) {
	tcp, ok := Below(nc).(interface {
		SetKeepAliveConfig(net.KeepAliveConfig) error
	})
	if !ok {
		return
	}
	idle := max(loss.Evidence.Silence, time.Second)
	cfg := net.KeepAliveConfig{Enable: true, Idle: idle, Interval: time.Second, Count: maxKeepAlives}
	_ = tcp.SetKeepAliveConfig(cfg) // fails if the connection is closed
}
