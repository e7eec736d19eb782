//go:build slow

package publisher_test

import (
	"testing"

	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
)

func init() { testenv.InitLikeGVisor(fault.LikeGVisor) }

func TestPauseLikeGVisor(t *testing.T) {
	testenv.RunLikeGVisor(t, "TestCloseWaitsForAPausedServer")
}
