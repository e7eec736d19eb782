package transport

import (
	"errors"
	"slices"
	"testing"

	"vigil/connection"
	"vigil/internal/failover/search"
)

func TestWithoutUnsupported(t *testing.T) {
	small := []byte("PUB a 4\r\n1\r\n2\r\n")
	large := []byte("PUB a 5\r\n12345\r\n")
	header := []byte("HPUB a 4 4\r\n\r\n\r\n\r\n")

	kept, dropped, why := withoutUnsupported(slices.Concat(large, small, header, large), search.Info{MaxPayload: 4, Headers: true})
	_, isTooLarge := why.(*connection.PayloadError)
	if string(kept) != string(small)+string(header) || dropped.Messages != 2 || !isTooLarge {
		t.Errorf("kept %q, dropped %v: %v", kept, dropped, why)
	}

	kept, dropped, why = withoutUnsupported(slices.Concat(header, large), search.Info{})
	if string(kept) != string(large) || dropped.Messages != 1 || !errors.Is(why, connection.ErrNoHeaders) {
		t.Errorf("without headers: kept %q, dropped %v: %v", kept, dropped, why)
	}
}
