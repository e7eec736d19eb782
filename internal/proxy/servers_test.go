package proxy

import (
	"hash/maphash"
	"net/url"
	"slices"
	"testing"

	"vigil/internal/client/standby"
)

func TestProxiesSpreadOverTheAddressesOfAName(t *testing.T) {
	first, second := new(url.URL), new(url.URL)
	chosen := make(map[string]bool)
	for range 100 {
		targets := []standby.Target{{URL: first, Address: "a"}, {URL: first, Address: "b"}, {URL: first, Address: "c"}, {URL: second, Address: "d"}}
		again, seed := slices.Clone(targets), maphash.MakeSeed()
		slices.Reverse(again[:3]) // as in another answer of DNS
		mixAddresses(targets, seed)
		mixAddresses(again, seed)
		if !slices.Equal(targets, again) || targets[3].URL != second {
			t.Fatalf("the orders are %v and %v", targets, again)
		}
		chosen[targets[0].Address] = true
	}
	if len(chosen) != 3 {
		t.Errorf("100 proxies have chosen only %v", chosen)
	}
}
