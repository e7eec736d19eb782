package integration_test

import (
	"testing"

	"vigil/integration/internal/endings"
	"vigil/internal/lab/rig"
)

func TestMain(m *testing.M) {
	endings.Play()
	rig.Main(m)
}
