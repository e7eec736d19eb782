//go:build slow

package main

import (
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"

	"vigil/internal/lab/fault"
)

func TestMissingFeatureHasARemedy(t *testing.T) {
	missing := fmt.Errorf("lab: %w", &fault.UnsupportedError{What: "network namespaces", Reason: errors.New("none")})
	for system, want := range map[string]string{"linux": "--privileged", "darwin": "on Linux", "windows": "on Linux"} {
		if err := withRemedy(missing, system); !errors.Is(err, missing) || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v; want %q in it", system, err, want)
		}
	}
	for _, other := range []error{nil, io.EOF} {
		if err := withRemedy(other, "linux"); err != other {
			t.Errorf("%v has become %v", other, err)
		}
	}
}
