package messagecmd

import (
	"strings"
	"testing"

	"vigil/broker/brokertest"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/virtualtime"
	"vigil/publisher"
)

// A stream acks a message with a known ID, and does not store it.
func TestStorageRefusesARepeatedID(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Config{JetStream: true})
		out := &storage{caughtUp: make(chan struct{}, 1)}
		cfg := publisher.Config{Dial: b.Dial, Confirmed: true, NeedReceiver: true, OnStored: out.countStored}
		out.pub = testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), b.URL(), cfg))
		defer out.pub.Close()
		_, err := out.pub.EnsureStream(t.Context(), publisher.StreamConfig{Name: "s"})
		testenv.Must(t, err)
		send := func(id string) error {
			return out.send(t.Context(), &publisher.Msg{Subject: "s", Header: publisher.Header{idHeader: {id}}})
		}
		testenv.Must(t, send("1"))
		testenv.Must(t, send("2"))

		err = send("2")

		if err == nil || !strings.Contains(err.Error(), "{{ID}}") {
			t.Errorf("got %v, want an error with a remedy", err)
		}
		testenv.Must(t, out.drain(t.Context()))
	})
}
