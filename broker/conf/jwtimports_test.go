//go:build slow

package conf

import (
	"fmt"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
)

// The importer gets all messages of the exporter, also its requests to JetStream. Only the exporter carries them out.
func TestJWTImportOfEverything(t *testing.T) {
	t.Parallel()
	s := &jwtSetup{t: t, operator: must(nkeys.CreateOperator()), system: must(nkeys.CreateAccount())}
	exporter, importer := must(nkeys.CreateAccount()), must(nkeys.CreateAccount())
	limits := jwt.JetStreamLimits{MemoryStorage: -1, Streams: -1, Consumer: -1}
	operator := jwt.NewOperatorClaims(must(s.operator.PublicKey()))
	operator.SystemAccount = must(s.system.PublicKey())
	preload := s.preload(s.system, func(*jwt.AccountClaims) {}) +
		s.preload(exporter, func(c *jwt.AccountClaims) {
			c.Limits.JetStreamLimits = limits
			c.Exports.Add(&jwt.Export{Subject: ">", Type: jwt.Stream})
		}) +
		s.preload(importer, func(c *jwt.AccountClaims) {
			c.Limits.JetStreamLimits = limits
			c.Imports.Add(&jwt.Import{Account: must(exporter.PublicKey()), Subject: ">", Type: jwt.Stream})
		})
	s.url, _ = serveVigil(t, write(t, "nats.conf", fmt.Sprintf("operator: %s\njetstream {store_dir: %q}\nresolver: MEMORY\nresolver_preload {\n%s}",
		must(operator.Encode(s.operator)), t.TempDir(), preload)))
	nc := s.connect(importer)
	imports, exports := must(nc.JetStream(nats.MaxWait(testTimeout))), must(s.connect(exporter).JetStream(nats.MaxWait(testTimeout)))
	deletions := must(nc.SubscribeSync("$JS.API.STREAM.DELETE.*"))
	for _, js := range []nats.JetStreamContext{imports, exports} {
		must(js.AddStream(&nats.StreamConfig{Name: "ORDERS", Storage: nats.MemoryStorage}))
	}

	must(exports.Publish("ORDERS", nil))
	must(exports.AddStream(&nats.StreamConfig{Name: "OTHER", Storage: nats.MemoryStorage}))
	if err := exports.DeleteStream("ORDERS"); err != nil {
		t.Fatal(err)
	}
	if _, err := deletions.NextMsg(testTimeout); err != nil {
		t.Errorf("the importer's subscriber did not get the request: %v", err)
	}
	if info, err := imports.StreamInfo("ORDERS"); err != nil || info.State.Msgs != 1 {
		t.Errorf("the importer's stream: %+v, %v; want the imported message", info, err)
	}
	if _, err := imports.StreamInfo("OTHER"); err != nats.ErrStreamNotFound {
		t.Errorf("the exporter's stream in the importing account: %v", err)
	}
}
