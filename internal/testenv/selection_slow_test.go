//go:build slow

package testenv

import "testing"

func TestTagIsFound(t *testing.T) {
	if !All() {
		t.Error("the program's build information lacks the tag, so NeedAll skips its tests")
	}
}
