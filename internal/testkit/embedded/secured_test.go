package embedded

import (
	"strings"
	"testing"

	"vigil/internal/protocol/wire"
)

func TestRequireTLS(t *testing.T) {
	line, err := requireTLS([]byte("INFO {\"server_id\":\"N\",\"new_in_2030\":[1,{\"a\":2}]}\r\n"))
	if want := `INFO {"new_in_2030":[1,{"a":2}],"server_id":"N","tls_required":true}` + "\r\n"; err != nil || string(line) != want {
		t.Errorf("%q, %v; want %q", line, err, want)
	}
	for _, wrong := range []string{"", "PING\r\n", "INFO\r\n", "INFO {\r\n", "INFO []\r\n"} {
		if line, err := requireTLS([]byte(wrong)); err == nil {
			t.Errorf("%q became %q", wrong, line)
		}
	}
}

// requireTLS returns an error, or one INFO line that a client can parse.
func FuzzRequireTLS(f *testing.F) {
	f.Add("INFO {\"max_payload\":1}\r\n")
	f.Add("INFO null\r\n")
	f.Fuzz(func(t *testing.T, text string) {
		line, err := requireTLS([]byte(text))
		if err != nil {
			return
		}
		arg, ok := strings.CutPrefix(strings.TrimSuffix(string(line), "\r\n"), "INFO ")
		if !ok || strings.ContainsAny(arg, "\r\n") {
			t.Errorf("%q became %q", text, line)
		}
		if info, err := wire.ParseInfo([]byte(arg)); err == nil && !info.TLSRequired {
			t.Errorf("%q became %q", text, line)
		}
	})
}
