package local

import (
	"net/http"
	"testing"
)

func TestIsOtherSite(t *testing.T) {
	for origin, want := range map[string]bool{
		"":                           false, // no web page
		"http://localhost:3000":      false,
		"http://shop.localhost":      false,
		"https://127.0.0.1":          false,
		"http://[::1]:80":            false,
		"file://":                    false,
		"null":                       true,
		"https://shop.test":          true,
		"http://localhost.shop.test": true,
		"http://203.0.113.9":         true,
		"http://[":                   true,
	} {
		if got := IsOtherSite(&http.Request{Header: http.Header{"Origin": {origin}}}); got != want {
			t.Errorf("%q: got %v, want %v", origin, got, want)
		}
	}
}
