//go:build slow

// Package scenarios_test tests situations in which users reported faults of NATS clients: names with several addresses,
// brokers that announce unreachable addresses, refused operations, servers that restart, and stopped processes. Tests
// of known faults are skipped with "fault:" and a description.
package scenarios_test
