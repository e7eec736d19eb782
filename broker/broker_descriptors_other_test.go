//go:build !unix

package broker

import "errors"

// limitDescriptors fails, because the system has no such limit.
func limitDescriptors() error { return errors.ErrUnsupported }
