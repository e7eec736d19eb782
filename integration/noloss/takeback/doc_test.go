//go:build slow

// Package takeback_test checks what happens to published messages when a client leaves a server that is cut off.
//
// The test's process is root in its own namespaces, so that it can drop packets. Each client runs in a child process without
// any capability, as a real service does. The tests need Linux.
package takeback_test
