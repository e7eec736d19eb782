package local

import (
	"net/http"
	"os"
	"strings"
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

func TestPageUnderTheHostNameIsLocal(t *testing.T) {
	name, err := os.Hostname()
	if err != nil {
		t.Skip("the machine has no name:", err)
	}
	name = strings.TrimSuffix(strings.ToLower(name), ".local")
	for host, want := range map[string]bool{name: false, name + ".local": false, name + ".shop.test": true, "other-" + name: true} {
		if got := IsOtherSite(&http.Request{Header: http.Header{"Origin": {"http://" + host + ":3000"}}}); got != want {
			t.Errorf("%q: got %v, want %v", host, got, want)
		}
	}
}

func TestHostNameWithADomainHasShortForms(t *testing.T) {
	for name, want := range map[string]bool{"box.shop.test": true, "box": true, "box.local": true, "box.news.test": false, "shop.test": false, "": false} {
		if got := isFormOf("box.shop.test", name); got != want {
			t.Errorf("%q: got %v, want %v", name, got, want)
		}
	}
}

func TestIsPublicName(t *testing.T) {
	for name, want := range map[string]bool{
		"box": false, "box.lan": false, "Box.Home.Arpa.": false, "vigil.default.svc": false, "203.0.113.9": false,
		"shop.test": true, "lan.shop.test": true, "myhome.arpa": true,
	} {
		if got := IsPublicName(name); got != want {
			t.Errorf("%q: got %v, want %v", name, got, want)
		}
	}
}
