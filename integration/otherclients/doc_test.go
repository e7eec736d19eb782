//go:build slow

// Package otherclients_test tests Vigil's broker with clients that were made for nats-server: nats.go with its
// micro-services, and the official JavaScript client. Each test also runs with nats-server, which shows that the test
// expects the right behaviour.
//
// The JavaScript client also runs brokertest's suite of faults. A test that is written in JavaScript makes faults with
// vigil test-broker.
//
// "npm ci" installs the JavaScript client into a temporary directory. Without Node these tests are skipped. With
// VIGIL_REQUIRE_NODE they fail instead.
package otherclients_test
