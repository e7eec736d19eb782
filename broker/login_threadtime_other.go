//go:build !linux

package broker

import "time"

func threadTime() (time.Duration, error) { return 0, errNoThreadTime }
