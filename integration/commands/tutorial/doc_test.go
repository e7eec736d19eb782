//go:build slow

// Package tutorial_test follows docs/tutorial.md and the README as a reader does. It types their commands into shells on
// terminals, and compares the screens with the output on the pages.
//
// The commands use the default ports, so the test runs only in a network namespace of its own. It takes a minute.
//
//	go test -tags slow ./integration/commands/tutorial -v
package tutorial_test
