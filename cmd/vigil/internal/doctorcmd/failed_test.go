//go:build slow

package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/internal/doctor"
	"vigil/internal/testenv"
)

// violationCounter counts the forbidden requests to JetStream in a server's log.
type violationCounter struct {
	server.Logger
	count atomic.Int32
}

func (v *violationCounter) Errorf(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); strings.Contains(text, "Publish Violation") && strings.Contains(text, "$JS.API") {
		v.count.Add(1)
	}
}

func (*violationCounter) Noticef(string, ...any) {}
func (*violationCounter) Warnf(string, ...any)   {}

func TestPageStreamsOfAnOrdinaryUser(t *testing.T) {
	t.Parallel()
	s := startServer(t, "n1", fmt.Sprintf("jetstream {store_dir: %q}", t.TempDir())+
		accounts(`{user: core, password: p, permissions: {publish: {deny: "$JS.>"}}}`, "jetstream: enabled"))
	var violations violationCounter
	s.SetLogger(&violations, false, false)
	js, err := login(t, s, "app").JetStream(nats.MaxWait(testenv.Patience))
	testenv.Must(t, err)
	for _, config := range []nats.StreamConfig{{Name: "orders"}, {Name: "copy", Mirror: &nats.StreamSource{Name: "elsewhere"}}} {
		_, err = js.AddStream(&config)
		testenv.Must(t, err)
	}
	refresh := func(src *sources) *doctor.Overview {
		src.retrySilent()
		snapshot, err := src.takeSnapshot(t.Context())
		testenv.Must(t, err)
		return doctor.NewSurvey(snapshot, nil).Overview("", 1)
	}
	if o := refresh(connectDoctor(t, "", as("app", s))); len(o.Streams) != 2 {
		t.Errorf("got the streams %+v, want 2", o.Streams)
	}
	core := connectDoctor(t, "", as("core", s))
	for range 3 {
		if unseen := fmt.Sprint(refresh(core).Unseen); !strings.Contains(unseen, "the streams and consumers") {
			t.Errorf("not seen: %s", unseen)
		}
	}
	if n := violations.count.Load(); n != 1 {
		t.Errorf("the server has logged %d violations, want 1", n)
	}
}

// A subscriber to > would get the request for streams, and never answer it.
func TestPageAsksForNoStreamsWithoutJetStream(t *testing.T) {
	t.Parallel()
	s := startServer(t, "n1", accounts(`{user: core, password: p}`, ""))
	nc := login(t, s, "app")
	testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync(">"))
	testenv.Must(t, nc.FlushTimeout(testenv.Patience))
	snapshot, err := connectDoctor(t, "", as("app", s)).takeSnapshot(t.Context())
	testenv.Must(t, err)
	if unseen := fmt.Sprint(snapshot.Unseen); strings.Contains(unseen, "the streams and consumers") {
		t.Errorf("not seen: %s", unseen)
	}
}

func TestPageWaitsOnlyOnceForASlowRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const limit = 2 * time.Second
		delay := 5500 * time.Millisecond // of the server
		list := [][]byte{[]byte("list")}
		failed := failedRequests{askPatiently: func(context.Context, doctor.Message) ([][]byte, error) {
			time.Sleep(delay)
			return list, nil
		}}
		ask := failed.avoid(func(context.Context, doctor.Message) ([][]byte, error) {
			if delay > limit {
				time.Sleep(limit)
				return nil, errSilent
			}
			return nil, nil
		}, nil)
		refreshAfter := func(pause, wantWait time.Duration, wantAnswers int, wantErr error) {
			t.Helper()
			time.Sleep(pause)
			var requests sync.WaitGroup
			for _, m := range []doctor.Message{
				{Subject: doctor.StreamListAPI, Data: `{"offset":0}`},
				{Subject: doctor.StreamListAPI, Data: `{"offset":256}`},
				{Subject: "$JS.API.CONSUMER.LIST.orders"},
			} {
				wantWait, wantAnswers, wantErr := wantWait, wantAnswers, wantErr
				if m.Subject != doctor.StreamListAPI && wantAnswers > 0 { // old consumers would look stuck
					wantAnswers, wantErr = 0, errSilent
				}
				if m.Subject == doctor.StreamListAPI && wantWait > 0 { // for the repeat
					wantWait += repeatWait
				}
				requests.Go(func() {
					began := time.Now()
					answers, err := ask(t.Context(), m)
					if time.Since(began) != wantWait || len(answers) != wantAnswers || err != wantErr {
						t.Errorf("%v, after %v: %q, %v", m, time.Since(began), answers, err)
					}
				})
			}
			requests.Wait()
			synctest.Wait()
		}
		refreshAfter(0, limit, 0, errSilent)
		refreshAfter(time.Second, 0, 0, errSilent)
		refreshAfter(6*time.Second, 0, 1, nil) // the late answer
		delay = 0
		refreshAfter(time.Minute, 0, 0, nil) // not the old one
	})
}

// A cluster's list is slow if it meets a stream that is being created or deleted.
func TestPageRepeatsASlowListAtOnce(t *testing.T) {
	for name, tc := range map[string]struct {
		delay        time.Duration // of the repeat
		err, wantErr error
	}{
		"answered":      {},
		"no leader yet": {delay: 500 * time.Millisecond},
		"slow again":    {delay: 4 * time.Second, wantErr: errSilent},
		"failed":        {err: errors.New("the connection is closed"), wantErr: errSilent},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				repeats := 0
				failed := failedRequests{askPatiently: func(context.Context, doctor.Message) ([][]byte, error) {
					repeats++
					time.Sleep(tc.delay)
					return [][]byte{[]byte("list")}, tc.err
				}}
				ask := failed.avoid(func(context.Context, doctor.Message) ([][]byte, error) { return nil, errSilent }, nil)
				answers, err := ask(t.Context(), doctor.Message{Subject: doctor.StreamListAPI})
				time.Sleep(repeatTimeout)
				synctest.Wait()
				if err != tc.wantErr || (len(answers) == 1) != (err == nil) || repeats != 1 {
					t.Errorf("%q, %v, after %d repeats", answers, err, repeats)
				}
			})
		})
	}
}
