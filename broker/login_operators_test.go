package broker

import (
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
