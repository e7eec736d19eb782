//go:build unix

package cli

import (
	"os"
	"os/exec"
	"os/signal"
	"syscall"
	"testing"
	"time"

	"vigil/internal/testenv"
)

func TestCopiesOfASignalDoNotEndTheProcess(t *testing.T) {
	const isChild = "VIGIL_TEST_SIGNAL_CHILD"
	if os.Getenv(isChild) != "" {
		_, stop := untilFirstSignal()
		defer stop()
		testenv.Poll(func() bool { return syscall.Kill(os.Getpid(), syscall.SIGTERM) != nil })
		return
	}
	child := exec.Command(os.Args[0], "-test.run", t.Name())
	child.Env = append(os.Environ(), isChild+"=1")
	began := time.Now()
	err := child.Run()
	if took := time.Since(began); took < sameSignalWithin || child.ProcessState.Exited() {
		t.Errorf("ended after %v with %v, want a signal after at least %v", took, err, sameSignalWithin)
	}
}

func TestCopiesOfASignalAreNoSecondSignal(t *testing.T) {
	arrived := make(chan os.Signal, 1)
	signal.Notify(arrived, syscall.SIGTERM)
	defer signal.Stop(arrived)
	began := time.Now()
	ctx, stop := UntilSecondSignal()
	defer stop()
	testenv.Eventually(t, "the end of the context", func() bool {
		testenv.Must(t, syscall.Kill(os.Getpid(), syscall.SIGTERM))
		testenv.Await(t, "the signal", arrived)
		return ctx.Err() != nil
	})
	if took := time.Since(began); took < sameSignalWithin {
		t.Errorf("ended after %v, want at least %v", took, sameSignalWithin)
	}
}
