package fault

import (
	"os"
	"strconv"
)

// SetTCPRetries sets net.ipv4.tcp_retries2, only in the host's network namespace. The value limits how long the kernel
// repeats unacknowledged data before it ends the connection. Reboot restores the default.
func (h *Host) SetTCPRetries(n int) error {
	return h.do("set tcp_retries2", func() error {
		return inNamespace(h.ns, func() error {
			return os.WriteFile("/proc/sys/net/ipv4/tcp_retries2", []byte(strconv.Itoa(n)), 0)
		})
	})
}
