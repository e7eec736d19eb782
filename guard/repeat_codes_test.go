package guard

import (
	"testing"

	"vigil/internal/jsapi"
)

func TestRepeatHasTheCodesOfStore(t *testing.T) {
	for _, e := range []jsapi.Error{{Code: 400}, {Code: 503}, {Code: 503, Description: "store is closed"}} {
		for e.ErrCode = range 1 << 16 {
			if got := isTemporaryAnswer(e.Code, e.ErrCode, e.Description); got != jsapi.IsTemporary(&e) {
				t.Fatalf("%+v: only the guard returns %v", e, got)
			}
		}
	}
}
