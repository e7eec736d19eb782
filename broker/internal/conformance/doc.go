// Package conformance tests the broker through its public API and its ports. The tests with the build tag slow also
// compare it with nats-server:
//
//	go test -tags slow ./broker/internal/conformance
package conformance
