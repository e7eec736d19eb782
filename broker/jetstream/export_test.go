package jetstream

import (
	"vigil/broker"
	"vigil/broker/internal/store/vfs"
)

// These names are for tests with the test kit. The kit imports this package, so they are in package jetstream_test.

const MaxMeasurementAge = maxMeasurementAge

// SetDiskSpace replaces the function that measures the disk.
func SetDiskSpace(streams broker.Participant, space func(string) vfs.Space) {
	streams.(*streamService).diskGuard.space = space
}
