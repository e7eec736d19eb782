package broker

import (
	"encoding/json"
	"math"
	"testing"
	"time"
)

// As in nats-server, one valid operator is enough for the health check.
func TestOperatorProblem(t *testing.T) {
	expired := trustedOperator{Expires: 100}
	for expires, isValid := range map[int64]bool{0: true, 99: false, 100: false, 101: true, math.MaxInt64: true} {
		problem := operatorProblem([]trustedOperator{expired, {Expires: expires}}, time.Unix(100, 0))
		if (problem == "") != isValid {
			t.Errorf("the second operator expires at %d: %q", expires, problem)
		}
	}
}

// expiredOperator is a Login whose only operator has expired.
type expiredOperator struct {
	Registrar
	operatorLogin
}

func (expiredOperator) Operators() ([]string, []json.RawMessage) {
	return []string{"jwt"}, []json.RawMessage{[]byte(`{"sub":"O1","exp":60}`)}
}

func TestMonitorSeesExpiredOperator(t *testing.T) {
	for login, want := range map[Login]string{nil: "", expiredOperator{}: "the JWT of operator O1 expired at 1970-01-01T00:01:00Z"} {
		b := snapshots{newBroker(Config{Login: login}.WithDefaults())}
		if got := b.OperatorProblem(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
		b.cancelLifetime()
	}
}
