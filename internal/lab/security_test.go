//go:build slow

package lab

import (
	"context"
	"strings"
	"testing"
)

// Brokers that require a login and TLS accept only clients with the right certificates and login.
func TestSecurity(t *testing.T) {
	security, err := NewSecurity(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv(securityEnv, string(security))
	for _, broker := range Brokers() {
		t.Run(broker, func(t *testing.T) {
			url, stop, err := serveBroker(broker, "127.0.0.1:0", ServeOptions{})
			if err != nil {
				t.Fatal(err)
			}
			defer stop()
			addr := strings.TrimPrefix(url, "tls://")
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			f := &Feed{Addr: addr, Security: security}
			if err := f.Connect(ctx); err != nil {
				t.Fatal(err)
			}
			defer f.Close()
			for _, name := range []string{"vigil", "nats.go", "none"} {
				c, err := ContenderNamed(name)
				if err != nil {
					t.Fatal(err)
				}
				received := make(chan Event, 10)
				client, err := c.Join(ctx, JoinConfig{Addr: addr, Security: security, Report: func(e Event) { received <- e }})
				if err != nil {
					t.Fatal(err)
				}
				f.publish()
				select {
				case <-received:
				case <-ctx.Done():
					t.Errorf("%s receives nothing", name)
				}
				client.Close()
				if client, err := c.Join(ctx, JoinConfig{Addr: addr, Report: func(Event) {}}); err == nil {
					client.Close()
					t.Errorf("%s may connect without a login", name)
				}
			}
		})
	}
}
