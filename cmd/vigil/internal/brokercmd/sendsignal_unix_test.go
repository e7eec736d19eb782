//go:build unix

package brokercmd

import (
	"os"
	"strconv"
	"strings"
	"testing"
)

func TestWrongSignals(t *testing.T) {
	for request, want := range map[string]string{
		"restart":                         "want reload, reopen",
		"reload=x":                        "want the process ID",
		"reload=" + os.DevNull:            "want the process ID",
		"reload=" + strconv.Itoa(1<<22+1): "no such process",
	} {
		if err := sendSignal(request); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, want %q", request, err, want)
		}
	}
}
