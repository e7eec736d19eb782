package client

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
)

func TestJetStreamAway(t *testing.T) {
	for _, tt := range []struct {
		name       string
		own, other string // the answers; empty means no answer
		leaves     bool
	}{
		{"cut off and silent", "", "good", true},
		{"cut off without a leader", "bad", "good", true},
		{"election", "", "bad", false},
		{"silent election", "", "", false},
		{"both answer", "good", "good", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				other := newPeer(t, r.net)
				r.peer.info.ConnectURLs, r.peer.info.Cluster, r.peer.answer = []string{"other:4222", address}, "c", tt.own
				other.addr, other.info.ServerID, other.info.Cluster, other.answer = "other:4222", "O", "c", tt.other
				r.peer.start()
				defer other.start().stop()
				r.connect(Config{})
				defer r.end()

				began := time.Now()
				for time.Since(began) < 30*time.Second && r.client.Stats().Losses == 0 {
					r.client.JetStreamAway("info", nil, func(answer []byte) bool { return string(answer) == "good" })
					if since, deaf := r.client.Status().Deaf(); !deaf || !since.Equal(began) {
						t.Fatalf("Deaf is %v since %v", deaf, since)
					}
					time.Sleep(100 * time.Millisecond)
				}
				took := time.Since(began)
				time.Sleep(awayMemory)
				if _, deaf := r.client.Status().Deaf(); deaf {
					t.Error("still deaf")
				}
				if !tt.leaves {
					r.wantKinds("no better server", "connected")
					if other.count() > 7 || other.open() > 0 {
						t.Errorf("%d logins at the other server, %d still open", other.count(), other.open())
					}
					return
				}
				r.wantKinds("a better server", "connected, lost, resumed")
				e := r.last(connection.EventResumed)
				if e.Server != "nats://other:4222" || e.Loss.Cause != connection.CauseNotDelivering || !strings.Contains(e.Loss.Error(), "cannot reach JetStream") || took > 2*time.Second {
					t.Errorf("after %v: %v", took, e)
				}
			})
		})
	}
}

func TestJetStreamAwayWhileClosing(t *testing.T) {
	cl := &Client{core: &core{closing: true}}
	cl.status.State = connection.StateConnected
	cl.JetStreamAway("info", nil, nil)
	if since := cl.awaySince(); !since.IsZero() {
		t.Errorf("away since %v", since)
	}
}
