//go:build slow

package proxy

import (
	"testing"

	"vigil/internal/testenv"
)

func TestPauseLikeGVisor(t *testing.T) {
	testenv.RunLikeGVisor(t, "TestLongPauseAfterAClientHasEnded", "TestPausedServerThatWasLeftGetsAllMessages", "TestPauseCostsNoMessage",
		"TestPausedServerGetsMoreThanTheSocketsTake")
}
