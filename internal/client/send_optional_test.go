package client

import (
	"strconv"
	"testing"

	"vigil/connection"
)

func TestOptionalSubjectOutlastsAFullList(t *testing.T) {
	co := new(core)
	co.cfg.OnRefused = func(*connection.PermissionError, int64) {}
	for n := range maxRefusals + 1 {
		co.MarkOptional(strconv.Itoa(n))
	}
	isHandled := co.handleOptionalRefusal(new(conn), `Permissions Violation for Publish to "`+strconv.Itoa(maxRefusals-1)+`"`)
	if !isHandled {
		t.Error("the refusal would cause an event")
	}
}
