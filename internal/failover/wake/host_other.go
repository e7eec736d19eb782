//go:build !linux

package wake

import "errors"

func newHost() (host, error) {
	return nil, errors.New("it needs Linux; start the broker without --wake_file")
}
