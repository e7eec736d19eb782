//go:build slow

package proxy

import (
	"testing"

	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
)

func init() { testenv.InitLikeGVisor(fault.LikeGVisor) }

func TestPauseLikeGVisor(t *testing.T) {
	testenv.RunLikeGVisor(t, "TestLongPauseAfterAClientHasEnded", "TestPausedServerThatWasLeftGetsAllMessages", "TestPauseCostsNoMessage",
		"TestPausedServerGetsMoreThanTheSocketsTake")
}
