package testenv

import (
	"strings"
	"testing"
)

func TestSelectionNeedsTheTag(t *testing.T) {
	for _, value := range []string{all, long, promise} {
		Must(t, checkSelection(value, true))
		if err := checkSelection(value, false); err == nil || !strings.Contains(err.Error(), "go test -tags slow") {
			t.Errorf("%s without the tag: %v", value, err)
		}
	}
	if checkSelection("lnog", true) == nil {
		t.Error("a typing error is accepted")
	}
}
