//go:build slow

package conf

import (
	"fmt"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"vigil/internal/testenv"
)

func TestPushedPayloadLimitIsAnnounced(t *testing.T) {
	t.Parallel()
	s := &jwtSetup{t: t, operator: must(nkeys.CreateOperator()), system: must(nkeys.CreateAccount())}
	operator := jwt.NewOperatorClaims(must(s.operator.PublicKey()))
	operator.SystemAccount = must(s.system.PublicKey())
	url, stop := serveVigil(t, write(t, "nats.conf", fmt.Sprintf("operator: %s\njetstream {store_dir: %q}\nresolver {type: full, dir: %q}\nresolver_preload {\n%s}",
		must(operator.Encode(s.operator)), t.TempDir(), t.TempDir(), s.preload(s.system, func(*jwt.AccountClaims) {}))))
	defer stop()
	s.url = url
	account := must(nkeys.CreateAccount())
	s.push(account, func(c *jwt.AccountClaims) { c.Limits.Payload = 1000 })
	nc := s.connect(account)
	for _, limit := range []int64{2000, 500} {
		s.push(account, func(c *jwt.AccountClaims) { c.Limits.Payload = limit })
		testenv.Eventually(t, "the client has the new limit", func() bool { return nc.MaxPayload() == limit })
		testenv.Must(t, nc.Publish("a", make([]byte, limit)))
		testenv.Must(t, nc.FlushTimeout(testTimeout))
	}
}
