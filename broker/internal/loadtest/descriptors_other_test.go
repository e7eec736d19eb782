//go:build slow && !unix

package loadtest

import "errors"

// limitDescriptors fails, because the system has no such limit.
func limitDescriptors() error { return errors.ErrUnsupported }
