package api

import (
	"strings"

	"vigil/broker/internal/archive"
)

// maxName is the maximum length of stream and consumer names in bytes, as in nats-server.
const maxName = 255

// ValidName reports whether name is valid for a stream or consumer. It must be a single token of a
// subject. It must contain no slash, because nats-server also uses it as a file name.
func ValidName(name string) bool {
	return name != "" && len(name) <= maxName && !strings.ContainsAny(name, " \t\r\n\f.*>/\\\x00")
}

// MaxSubject limits the subjects that do not come from a protocol line, in bytes: those in
// configurations and headers, and the results of transforms. Clients and leaf nodes may refuse
// lines of more than 64 KiB, and a delivery has up to three subjects.
const MaxSubject = archive.MaxSubject
