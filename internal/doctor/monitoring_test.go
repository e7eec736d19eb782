package doctor

import (
	"strings"
	"testing"
)

func TestMonitoringURLHidesItsLogin(t *testing.T) {
	for text, want := range map[string]string{
		"host:8222":                      "http://host:8222",
		"https://host/a%40b":             "https://host/a%40b",
		"secret@host":                    "http://xxxxx@host",
		"secret:@host":                   "http://xxxxx@host",
		"me:secret@host":                 "http://xxxxx@host",
		"me:secret@secret%2F@host:8222/": "http://xxxxx@host:8222/",
		"secret/secret@host":             "write / as %2F",
		"me:secret/secret@host":          "write / as %2F",
		"me:1?secret@host":               "? as %3F",
		"me:1#secret@host":               "# as %23",
		"me:secret%@host":                "% as %25",
	} {
		var printed string
		if u, err := ParseMonitoringURL(text); err != nil {
			printed = err.Error()
		} else {
			printed = redact(*u)
		}
		if !strings.Contains(printed, want) || strings.Contains(printed, "secret") {
			t.Errorf("%s is printed as %q, want %q and no secret", text, printed, want)
		}
	}
}
