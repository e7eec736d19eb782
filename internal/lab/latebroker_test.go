//go:build slow

package lab

import (
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

func TestClientWaitsForALateBroker(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		b.Freeze(t)
		time.AfterFunc(StartTimeout/2, func() { b.Thaw(t) })
		attempts := 0
		sub, err := retryTimeouts(t.Context(), func() (*subscriber.Subscriber, error) {
			attempts++
			return subscriber.Connect(t.Context(), b.URL(), subscriber.Config{Dial: b.Dial})
		})
		testenv.Must(t, err)
		defer sub.Close()
		if attempts < 2 {
			t.Error("the first attempt has not timed out")
		}
	})
}
