package cli

import "github.com/coreos/go-systemd/v22/daemon"

// NotifyReady tells systemd that the program accepts clients. It does nothing unless systemd started
// the program as a service with Type=notify.
func NotifyReady() error {
	_, err := daemon.SdNotify(false, daemon.SdNotifyReady)
	return err
}
