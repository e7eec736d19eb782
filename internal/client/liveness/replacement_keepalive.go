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
// They can stay on after a recovery: a connection that works is never silent for that long. If the socket does not allow
// them, NeedsDials becomes true.
func KeepAlive(nc net.Conn, a *Activity, loss *connection.Loss) {
	tcp, ok := Below(nc).(interface {
		SetKeepAliveConfig(net.KeepAliveConfig) error
	})
	if !ok {
		a.Dials.lacksKeepAlive.Store(true)
		return
	}
	idle := max(loss.Evidence.Silence, time.Second)
	cfg := net.KeepAliveConfig{Enable: true, Idle: idle, Interval: time.Second, Count: maxKeepAlives}
	err := tcp.SetKeepAliveConfig(cfg)
	a.Dials.lacksKeepAlive.Store(err != nil)
}

// NeedsDials reports whether only new connections can show that the server's host is alive. It is false in memory, and if a
// dialer hides the socket: such a dial may succeed without any host.
func NeedsDials(nc net.Conn, a *Activity) bool {
	return IsKernelSocket(nc) && (!a.KnowsTCP() || a.Dials.lacksKeepAlive.Load())
}
