package faultproxy

import (
	"fmt"
	"time"
)

// acceptPause is the wait after a failed accept. There may be no free file descriptors.
const acceptPause = 10 * time.Millisecond

// loopback returns the address of a port on 127.0.0.1.
func loopback(port uint16) string { return fmt.Sprintf("127.0.0.1:%d", port) }
