// Package natsclient connects nats.go for tests. It does not link nats-server.
package natsclient

import (
	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
)

// Connect is nats.Connect with a long timeout. A busy machine can miss the default of 2 s.
func Connect(url string, options ...nats.Option) (*nats.Conn, error) {
	return nats.Connect(url, append([]nats.Option{nats.Timeout(testenv.Patience)}, options...)...)
}
