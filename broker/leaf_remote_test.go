package broker

import (
	"encoding/json"
	"net/url"
	"testing"
	"time"

	"vigil/internal/testsupport/testenv"
)

func TestLeafLearnsAddressesOfItsOwnKind(t *testing.T) {
	var info hubInfo
	testenv.Must(t, json.Unmarshal([]byte(`{"leafnode_urls":["b:7422"],"ws_connect_urls":["b:443"]}`), &info))
	for from, want := range map[string]string{
		"nats-leaf://u:p@a:7422": "tls://u:p@b:7422",
		"wss://u:p@a:443/path":   "wss://u:p@b:443/path",
	} {
		u, err := url.Parse(from)
		testenv.Must(t, err)
		var l leaf
		l.learn(&info, hubAddress{u, "a"}, true)
		if got := l.announcedHubs(); len(got) != 1 || got[0].url.String() != want {
			t.Errorf("%s: got %v, want %s", from, got, want)
		}
	}
}

func TestLeafWaitsAfterRefusals(t *testing.T) {
	for text, want := range map[string]time.Duration{
		`'Loop detected for leafnode account="$G". Delaying attempt to reconnect for 30s'`: 30 * time.Second,
		`'remote leafnode has same cluster name'`:                                          30 * time.Second,
		`'connection rejected since minimum version required is "3.0.0"'`:                  5 * time.Second,
		`'Permissions Violation for Publish to "Loop detected"'`:                           0,
		`'Authorization Violation'`:                                                        0,
	} {
		if got := waitAfterRefusal(peerError([]byte(text))); got != want {
			t.Errorf("%s: got %v, want %v", text, got, want)
		}
	}
}
