//go:build slow

package conformance

import (
	"testing"

	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
)

func init() { testenv.InitLikeGVisor(fault.LikeGVisor) }

func TestPauseLikeGVisor(t *testing.T) {
	testenv.RunLikeGVisor(t, "TestLeafWaitsForPausedHub", "TestHubKeepsLeafNodeForSetWait",
		"TestLeafConnectionsToSilentHub", "TestLeafInNetworkCut", "TestPausedHubMissesADial")
}
