//go:build slow

package health_test

import (
	"net/http"
	"strings"
	"testing"

	"vigil/broker/brokertest/natstest"
	"vigil/heartbeat"
	"vigil/subscriber"
)

// A subscriber stays ready when the second of its two servers is killed, and reports that it is not protected.
func TestSecondServerIsKilled(t *testing.T) {
	t.Parallel()
	const labels = `{client="subscriber",name=""}`
	servers := natstest.StartCluster(t, 2)
	sub, err := subscriber.Connect(t.Context(), servers[0].URL()+","+servers[1].URL(), subscriber.Config{Heartbeat: heartbeat.Relaxed()})
	if err != nil {
		t.Fatal(err)
	}
	defer sub.Close()
	p := serve(t, sub)
	if _, err := sub.Subscribe("orders", subscriber.Redundant()); err != nil {
		t.Fatal(err)
	}
	p.check("protectedz", http.StatusOK)
	if protected, lines := p.value("protected"+labels), p.value("second_lines_total"+labels); protected != 1 || lines < 1 {
		t.Errorf("protected is %v, second_lines_total %v", protected, lines)
	}

	second := servers[1]
	if sub.Status().SecondLine == servers[0].URL() { // the first attempt to connect was slow
		second = servers[0]
	}
	second.Kill(t)
	p.await("readyz is 200, and has the reason", func() bool {
		status, text := p.get("readyz")
		return status == http.StatusOK && strings.Contains(text, `"protection": "unprotected"`) &&
			strings.Contains(text, `"protection_reason": "`+subscriber.ErrNoSecondServer.Error())
	})
	if got := p.check("protectedz", http.StatusServiceUnavailable); got.Status != "unprotected" {
		t.Errorf("protectedz: %+v", got)
	}
	if protected := p.value("protected" + labels); protected != 0 {
		t.Errorf("protected is %v", protected)
	}
}
