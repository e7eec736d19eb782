//go:build !linux

package bench

import (
	"errors"
	"io"
)

// errRedis is the reason why Redis is measured only on Linux.
var errRedis = errors.New("on this system a redis-server could outlive the run")

// FindRedis returns an error: Redis is measured only on Linux.
func FindRedis() (string, error) { return "", errRedis }

// BecomeRedis returns an error. On Linux, it replaces this process by the redis-server at path.
func BecomeRedis(path string, out io.Writer) error { return errRedis }
