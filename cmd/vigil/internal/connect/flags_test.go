package connect

import (
	"strings"
	"testing"
)

func TestWithin(t *testing.T) {
	for text, ok := range map[string]bool{"2s": true, "relaxed": true, minWithin.String(): true, (minWithin - 1).String(): false, "500ms": true, "1,5 s": true, "1ms": false, "soon": false, "-1s": false, "": false} {
		f := Flags{within: text}
		if _, err := f.heartbeat(); (err == nil) != ok || err != nil && strings.Contains(err.Error(), "heartbeat: ") {
			t.Errorf("--within %q: %v", text, err)
		}
	}
}
