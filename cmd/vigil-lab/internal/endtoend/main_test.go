//go:build slow

// Package endtoend_test tests that vigil-lab works as users run it.
package endtoend_test

import (
	"context"
	"testing"

	"vigil/internal/lab/natsjs"
	"vigil/internal/lab/rig"
)

// natsJSErr is the reason why nats.js cannot run here, or nil.
var natsJSErr error

func TestMain(m *testing.M) {
	rig.Play()
	_, natsJSErr = natsjs.Install(context.Background()) // npm has no network within rig.Main
	rig.Main(m)
}
