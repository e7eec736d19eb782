//go:build slow

package conf

import (
	"testing"

	stock "github.com/nats-io/nats-server/v2/server"
)

// Both brokers enable streams for the same values of the key jetstream. A value that nats-server refuses does not
// enable streams.
func TestValuesOfJetStream(t *testing.T) {
	for _, value := range []string{
		"DISABLED", "Disable", "ENABLED", "enable", "off", "true", `"false"`, `"true"`, "disabeld", `""`, "0", "1", "[]",
		"{}", "{ENABLED: false}", "{enable: true}", "{enabled: false}", "{enabled: 0}", `{enabled: "false"}`, "{enabled: disabled}",
	} {
		path := write(t, "test.conf", "jetstream: "+value)
		f, err := Read(path)
		switch o, refused := stock.ProcessConfigFile(path); {
		case refused != nil && err == nil && f.JetStream != nil:
			t.Errorf("%s: streams are enabled; nats-server: %v", value, refused)
		case refused == nil && (err != nil || (f.JetStream != nil) != o.JetStream):
			t.Errorf("%s: nats-server has streams: %v; error %v", value, o.JetStream, err)
		}
	}
}
