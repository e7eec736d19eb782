//go:build slow

// Package commands_test tests that the programs vigil and vigil-lab work as users run them.
package commands_test

import (
	"context"
	"testing"

	"vigil/integration/internal/rig"
	"vigil/internal/lab/natsjs"
)

// natsJSErr is the reason why nats.js cannot run here, or nil.
var natsJSErr error

func TestMain(m *testing.M) {
	rig.Play()
	_, natsJSErr = natsjs.Install(context.Background()) // npm has no network within rig.Main
	rig.Main(m)
}
