package messagecmd

import (
	"regexp"
	"testing"

	"vigil/publisher"
)

// The stream may be a work queue.
func TestFullStreamAdvisesNoDeletion(t *testing.T) {
	deletion := regexp.MustCompile(`purge|delete|remove|stream rm`)
	for _, code := range []int{codeStoreFailed, codeAccountFull, codeServerFull} {
		err := notStoredError("jobs", &publisher.JetStreamError{ErrCode: code, Description: "maximum bytes exceeded"})
		if deletion.MatchString(err.Error()) {
			t.Error(err)
		}
	}
}
