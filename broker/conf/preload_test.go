package conf

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"vigil/broker"
	"vigil/broker/login"
	"vigil/internal/testenv"
)

// The later JWT counts, whether it is preloaded or stored. A push without an effect is refused.
func TestLaterJWTCounts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		text, pair := testenv.MustGet[string](t), testenv.MustGet[nkeys.KeyPair](t)
		operator, key := pair(nkeys.CreateOperator()), text(pair(nkeys.CreateAccount()).PublicKey())
		issue := func(key, name string) string {
			claims := jwt.NewAccountClaims(key)
			claims.Name = name
			return text(claims.Encode(operator))
		}
		earlier := issue(key, "earlier")
		time.Sleep(time.Second)
		preloaded, sameSecond := issue(key, "preloaded"), issue(key, "same second")
		time.Sleep(time.Second)
		later, notPinned := issue(key, "later"), issue(text(pair(nkeys.CreateAccount()).PublicKey()), "not pinned")

		stored := login.Kept{Directory: login.Directory(t.TempDir())}
		if err := stored.Keep(key, earlier); err != nil {
			t.Fatal(err)
		}
		path := write(t, "nats.conf", fmt.Sprintf("trusted_keys: %s\nresolver {type: full, dir: %q}\nresolver_preload {%s: %s}\nresolver_pinned_accounts: %s",
			text(operator.PublicKey()), stored.Directory, key, preloaded, key))
		start := func() broker.Registrar { return testenv.MustGet[*File](t)(Read(path)).Broker.Login.(broker.Registrar) }
		running := start()
		for n, step := range []struct{ push, want string }{
			{earlier, preloaded}, {sameSecond, sameSecond}, {later, later}, {earlier, later}, {notPinned, later},
		} {
			answer, _ := running.Register("$SYS.REQ.CLAIMS.UPDATE", []byte(step.push))
			if (answer.Error == nil) != (step.push == step.want) {
				t.Errorf("push %d: %+v", n, answer)
			}
			for name, r := range map[string]broker.Registrar{"running": running, "restarted": start()} {
				answer, _ := r.Register("$SYS.REQ.ACCOUNT."+key+".CLAIMS.LOOKUP", nil)
				if string(answer.Plain[0]) != step.want {
					t.Errorf("push %d: the %s broker uses the wrong JWT", n, name)
				}
			}
		}
	})
}
