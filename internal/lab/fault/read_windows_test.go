//go:build slow

package fault

import "errors"

// readNow is not supported, because Windows sockets use overlapped I/O.
func readNow(uintptr, []byte) (int, error) { return -1, errors.ErrUnsupported }
