package guard

import (
	"net/url"
	"testing"
)

func TestCompleteURL(t *testing.T) {
	const inUse = "wss://ann:one@a:443/nats"
	given := []string{"", "wss://ann:one@a/nats", "bob:two@b:8443", "wss://c:443"}
	for host, want := range map[string]string{
		"a:443":  "wss://ann:one@a/nats",
		"b:8443": "wss://bob:two@b:8443",
		"c:443":  "wss://c:443",
		"a:8443": "wss://ann:one@a:8443", // discovered
	} {
		if got := completeURL(&url.URL{Scheme: "wss", Host: host}, inUse, given); got != want {
			t.Errorf("%s: %s, want %s", host, got, want)
		}
	}
}
