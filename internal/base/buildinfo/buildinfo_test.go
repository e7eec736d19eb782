package buildinfo

import (
	"runtime/debug"
	"testing"
)

func TestVersionIn(t *testing.T) {
	t.Parallel()
	used := func(m debug.Module) *debug.BuildInfo {
		return &debug.BuildInfo{Main: debug.Module{Path: "app", Version: "v9.0.0"}, Deps: []*debug.Module{{Path: "other", Version: "v8.0.0"}, &m}}
	}
	for want, program := range map[string]*debug.BuildInfo{
		"v0.1.0":    {Main: debug.Module{Path: "vigil", Version: "v0.1.0"}},
		"v0.2.0":    used(debug.Module{Path: "vigil", Version: "v0.2.0"}),
		"v0.3.0-rc": used(debug.Module{Path: "vigil", Version: "v0.0.0", Replace: &debug.Module{Path: "fork", Version: "v0.3.0-rc"}}),
		"(devel)":   used(debug.Module{Path: "vigil", Version: "v0.0.0", Replace: &debug.Module{Path: "../vigil"}}),
	} {
		if got := versionIn(program, "vigil"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}
