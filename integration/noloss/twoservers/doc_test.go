//go:build slow

// Package twoservers_test tests subscribers that use two servers of a cluster at a time: with subscriber.Redundant, and
// by default while their server is in doubt. It uses only the public API, and real clusters of nats-servers.
//
// The main line is the connection in use, and its server is the main server. The second line is the connection to
// another server. A feed publishes numbered messages at a server that does not fail.
//
//	go test -tags slow ./integration/noloss/twoservers
//	VIGIL_TEST=long go test -tags slow -v -run 'CutRoute|Herd' ./integration/noloss/twoservers
//	go test -tags slow -run '^$' -bench ReceiveCPU -benchtime 3x ./integration/noloss/twoservers
package twoservers_test

import (
	"os"
	"testing"

	processes "vigil/internal/lab/cluster"
	"vigil/internal/testenv"
)

// roles has the programs that tests start as other processes, by name.
var roles = map[string]func(args []string) error{}

func TestMain(m *testing.M) {
	processes.Play()
	testenv.Play(roles)
	testenv.SideBySide(16)
	os.Exit(testenv.Run(m, testenv.ObjectStoreLeak...))
}
