package brokercmd

import (
	"net"
	"os"
)

// notifyReady tells systemd that the broker accepts clients. It does nothing unless systemd started
// the broker as a service with Type=notify.
func notifyReady() error {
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
