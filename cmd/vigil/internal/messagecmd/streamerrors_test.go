package messagecmd

import (
	"regexp"
	"strings"
	"testing"

	"vigil/internal/protocol/jsapi"
	"vigil/publisher"
)

func TestErrorsSuitAWorkQueue(t *testing.T) {
	// An empty queue gives this answer, too, if one job is above its limit.
	refusal := &publisher.JetStreamError{ErrCode: codeStoreFailed, Description: "maximum bytes exceeded"}
	for want, err := range map[string]error{
		"for jobs, add --retention work": noStreamError("jobs"),
		"too small for this message":     notStoredError("jobs", refusal),
	} {
		if !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}

// The stream may be a work queue.
func TestFullStreamAdvisesNoDeletion(t *testing.T) {
	deletion := regexp.MustCompile(`purge|delete|remove|stream rm`)
	for _, code := range []int{codeStoreFailed, jsapi.ErrAccountFull, codeServerFull} {
		err := notStoredError("jobs", &publisher.JetStreamError{ErrCode: code, Description: "maximum bytes exceeded"})
		if deletion.MatchString(err.Error()) {
			t.Error(err)
		}
	}
}
