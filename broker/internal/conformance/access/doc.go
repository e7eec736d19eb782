// Package access has only a test. It starts the broker and nats-server with the same random configuration file,
// and checks that clients can do the same at both, also after a reload and after a JWT has expired.
//
//	go test -tags slow ./broker/internal/conformance/access -seeds 500
//
// A failure prints the plan of its seed, and the differences. To repeat it, add -seed N -seeds 1.
package access
