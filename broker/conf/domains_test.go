package conf

import (
	"fmt"
	"strings"
	"testing"
)

func TestDefaultDomains(t *testing.T) {
	const mapped = "{$JS.API.> [{$JS.hub.API.> 100}]} {$KV.> [{$JS.hub.API.$KV.> 100}]} {$OBJ.> [{$JS.hub.API.$OBJ.> 100}]}]"
	for text, want := range map[string]string{
		`{ "$G": hub }`:                       "$G [" + mapped,
		`{ "$G": hub }, mappings { a: b }`:    "$G [{a [{b 100}]} " + mapped,
		`{ A: hub }, accounts { A {}, B {} }`: "A [" + mapped,
		`{ A: hub }`:                          "there is no account A",
		`{ "$SYS": hub }`:                     "the system account",
		`{ "$G": "a.b" }`:                     "want a domain",
		`{ "$G": "" }`:                        "has no effect",
		`hub`:                                 "want { ACCOUNT: DOMAIN }",
		`{ A: hub }, accounts { A { jetstream: enabled } }`: "streams of its own",
	} {
		f, err := Read(write(t, "nats.conf", "default_js_domain: "+text))
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint(f.Warnings)
			for _, a := range f.Broker.Accounts {
				if a.Rules != nil {
					got += fmt.Sprint(a.Name, " ", a.Rules.Mappings)
				}
			}
		}
		if !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestDefaultDomainWarnsIfItHidesStreams(t *testing.T) {
	for streams, want := range map[string]bool{"": false, "jetstream {}": true, "jetstream { domain: edge }": true, "jetstream { domain: hub }": false} {
		f, err := Read(write(t, "nats.conf", `default_js_domain { "$G": hub }`+"\n"+streams))
		if err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(f.Warnings); strings.Contains(got, "hides the broker's own streams") != want {
			t.Errorf("%q: the warnings are %s", streams, got)
		}
	}
}
