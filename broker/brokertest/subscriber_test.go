package brokertest_test

import (
	"context"
	"testing"

	"vigil/subscriber"
)

// vigilClient is a client with Vigil's subscriber and its defaults.
func vigilClient(t testing.TB, url, subject string, got func([]byte)) func() {
	sub, err := subscriber.Connect(context.Background(), url, subscriber.Config{Name: "suite"})
	if err != nil {
		t.Fatal(err)
	}
	s, err := sub.Subscribe(subject)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	go func() { // ends when sub is closed; the returned function waits for it
		defer close(done)
		for m, err := range s.Messages(context.Background()) {
			if err == nil {
				got(m.Data)
			}
		}
	}()
	return func() {
		sub.Close()
		<-done
	}
}
