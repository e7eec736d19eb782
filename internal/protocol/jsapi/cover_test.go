package jsapi

import (
	"encoding/json"
	"strings"
	"testing"
)

func TestStoredSubjects(t *testing.T) {
	for config, want := range map[string]string{
		`{"subjects":["b","a.*"]}`: "a.* b",
		`{"subjects":["a.*","b"],"subject_transform":{"src":"a.*","dest":"a.{{partition(3,1)}}.{{wildcard(1)}}"}}`: "a.*.* b",
		`{"subjects":["a.*"],"subject_transform":{"src":"a.x","dest":"b"}}`:                                        "a.* b",
		`{"subjects":["a","b"],"subject_transform":{"dest":"c.>"}}`:                                                "c.>",
		`{"subjects":["a.*"],"subject_transform":{"src":"a.*","dest":"{{unknown(1)}}"}}`:                           ">",
		`{"mirror":{}}`:                     ">",
		`{"mirror":{"filter_subject":"a"}}`: "a",
		`{"mirror":{"subject_transforms":[{"src":"a"},{"src":"b.>","dest":"c.>"}]}}`:      "a c.>",
		`{"subjects":["a"],"sources":[{"filter_subject":"b"},{"filter_subject":"b"}]}`:    "a b",
		`{"sources":[{"filter_subject":"a"}],"subject_transform":{"src":"a","dest":"b"}}`: "b",
	} {
		var c StreamConfig
		if err := json.Unmarshal([]byte(config), &c); err != nil {
			t.Fatal(err)
		}
		if got := strings.Join(c.StoredSubjects(), " "); got != want {
			t.Errorf("%s: got %q, want %q", config, got, want)
		}
	}
}
