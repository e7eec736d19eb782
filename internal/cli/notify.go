package cli

import (
	"net"
	"os"
)

// NotifyReady tells systemd that the program accepts clients. It does nothing unless systemd started
// the program as a service with Type=notify.
func NotifyReady() error {
	socket := os.Getenv("NOTIFY_SOCKET")
	if socket == "" {
		return nil
	}
	conn, err := net.Dial("unixgram", socket)
	if err != nil {
		return err
	}
	defer conn.Close()
	_, err = conn.Write([]byte("READY=1"))
	return err
}
