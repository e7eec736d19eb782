// Package gvisor makes Linux answer as gVisor does, for the tests and the lab. It is a package of its own, so that the
// tests of the clients do not need the lab's modules.
package gvisor
