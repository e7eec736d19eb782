package subscriber_test

import (
	"os"
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"

	"vigil/internal/testenv"
)

func TestMain(m *testing.M) {
	testenv.SideBySide(32)
	debug.SetGCPercent(400) // with many servers in the process, the default spends a third of the CPU time on garbage
	// Rarely, a file store of the embedded nats-server keeps running after the server's shutdown.
	const natsServer = "github.com/nats-io/nats-server/v2/server"
	os.Exit(testenv.Run(m, goleak.IgnoreTopFunction(natsServer+".(*fileStore).flushStreamStateLoop"),
		goleak.IgnoreTopFunction(natsServer+"/ats.Register.func1")))
}
