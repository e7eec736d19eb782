package conf

import (
	"strings"
	"testing"

	"vigil/internal/testkit/pki"
)

// An error that the broker finds in the settings names the line in the file, too.
func TestExplain(t *testing.T) {
	cert, key := pki.New(t).Write(pki.New(t).Issue("localhost"))
	_, err := Read(write(t, "nats.conf", "port: -1\ntls { cert_file: '"+cert+"', key_file: '"+key+"', pinned_certs: [abc] }"))
	if err == nil || !strings.Contains(err.Error(), "nats.conf:2: ") {
		t.Error(err)
	}
}
