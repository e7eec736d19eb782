package integration_test

import (
	"testing"

	"vigil/integration/internal/endings"
	"vigil/integration/internal/rig"
)

func TestMain(m *testing.M) {
	endings.Play()
	rig.Main(m)
}
