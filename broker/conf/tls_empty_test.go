package conf_test

import (
	"os"
	"path/filepath"
	"testing"

	"vigil/broker/conf"
	"vigil/internal/testenv"
)

func TestEmptyTLSBlock(t *testing.T) {
	for text, isValid := range map[string]bool{
		"tls {}\nallow_non_tls: true":                   true,
		"allow_non_tls: true\ntls {}":                   true,
		"tls {}":                                        false,
		"tls { timeout: 2 }\nallow_non_tls: true":       false,
		"tls { verify: true }\nallow_non_tls: true":     false,
		"tls {}\nallow_non_tls: true\nhttps_port: 8222": false,
	} {
		file := filepath.Join(t.TempDir(), "nats.conf")
		testenv.Must(t, os.WriteFile(file, []byte(text), 0o600))
		if _, err := conf.Read(file); (err == nil) != isValid {
			t.Errorf("%q: %v", text, err)
		}
	}
}
