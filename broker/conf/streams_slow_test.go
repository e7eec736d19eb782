//go:build slow

package conf

import (
	"fmt"
	"strings"
	"testing"

	stock "github.com/nats-io/nats-server/v2/server"
)

// Both brokers enable streams for the same values of the key jetstream. A value that nats-server refuses does not
// enable streams without a warning.
func TestValuesOfJetStream(t *testing.T) {
	for _, value := range []string{
		"DISABLED", "Disable", "ENABLED", "enable", "off", "true", `"false"`, `"true"`, "disabeld", `""`, "0", "1", "[]",
		"{}", "{ENABLED: false}", "{enable: true}", "{enabled: false}", "{enabled: 0}", `{enabled: "false"}`, "{enabled: disabled}",
	} {
		path := write(t, "test.conf", "jetstream: "+value)
		f, err := Read(path)
		if err != nil {
			t.Fatalf("%s: %v", value, err)
		}
		warns := strings.Contains(fmt.Sprint(f.Warnings), "this value enables streams")
		switch o, refused := stock.ProcessConfigFile(path); {
		case refused != nil && f.JetStream != nil && !warns:
			t.Errorf("%s: no warning; nats-server: %v", value, refused)
		case refused == nil && (warns || (f.JetStream != nil) != o.JetStream):
			t.Errorf("%s: nats-server has streams: %v; warnings %v", value, o.JetStream, f.Warnings)
		}
	}
}
