//go:build slow

package matrix

import (
	"context"
	"os"
	"slices"
	"testing"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/natsjs"
	"vigil/internal/testenv"
)

// The matrix starts the test binary as a broker, a client or a watcher. The tests run isolated, if the kernel allows
// it.
func TestMain(m *testing.M) {
	commands := lab.Commands()
	contend := commands[lab.ContendCommand]
	commands[lab.ContendCommand] = func(args []string) error {
		if k := slices.IndexFunc(liars(), func(c lab.Contender) bool { return c.Name == args[0] }); k >= 0 {
			return lab.RunClient(liars()[k], args[1:], os.Stdout, os.Stderr)
		}
		return contend(args)
	}
	commands[WatchCommand] = func(args []string) error { return Watch(context.Background(), args[0], os.Stdout, os.Stderr) }
	testenv.Play(commands)
	if testenv.All() { // for TestNATSJS, which reports an error; npm has no network after RunIsolated
		_, _ = natsjs.Install(context.Background())
	}
	os.Exit(fault.RunIsolated(func() int { return testenv.Run(m) }))
}
