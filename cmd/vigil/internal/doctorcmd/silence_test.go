package doctorcmd

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/base/wait"
	"vigil/internal/doctor"
	"vigil/internal/testenv"
	"vigil/publisher"
)

const testLimit = 2 * time.Second

// checkSilence makes a request twice. A dead server must cost testLimit once, and again after forget.
func checkSilence(t *testing.T, s *silence, isDead bool, request func() error) {
	t.Helper()
	for round := range 2 {
		start := time.Now()
		first, second := request(), request()
		switch took := time.Since(start); {
		case !isDead && errors.Join(first, second) != nil:
			t.Errorf("errors %v and %v from a slow server", first, second)
		case isDead && (!errors.Is(first, errSilent) || !errors.Is(second, errSilent) || took != testLimit):
			t.Errorf("round %d: errors %v and %v after %v", round, first, second, took)
		}
		s.forget()
	}
}

func TestSilenceOverHTTP(t *testing.T) {
	const header = "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n"
	for name, serve := range map[string]func(ctx context.Context, w io.Writer, path string){
		"dead": func(ctx context.Context, _ io.Writer, _ string) { <-ctx.Done() },
		"dead within its answer": func(ctx context.Context, w io.Writer, path string) {
			if path == "/connz" {
				_, _ = io.WriteString(w, header+"{")
			}
			<-ctx.Done()
		},
		"slow to list its clients": func(ctx context.Context, w io.Writer, path string) {
			if path == "/connz" {
				_ = wait.For(ctx, 2*testLimit)
			}
			_, _ = io.WriteString(w, header+"{}")
		},
		"slow link": func(ctx context.Context, w io.Writer, path string) {
			if path != "/connz" {
				<-ctx.Done()
			}
			for _, part := range []string{header, "{", " ", "}"} {
				_ = wait.For(ctx, testLimit*3/4)
				_, _ = io.WriteString(w, part)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				s := &silence{limit: testLimit}
				dial := func(context.Context, string, string) (net.Conn, error) {
					client, server := net.Pipe()
					go func() { // ends with the test
						defer server.Close()
						if r, err := http.ReadRequest(bufio.NewReader(server)); err == nil {
							serve(t.Context(), server, r.URL.Path)
						}
					}()
					return client, nil
				}
				transport := &http.Transport{DialContext: dial}
				defer transport.CloseIdleConnections() // a cancelled request can leave its unused connection
				defer synctest.Wait()
				client := &http.Client{Transport: watchedTransport{transport, s}}
				checkSilence(t, s, strings.HasPrefix(name, "dead"), func() error {
					response, err := client.Get("http://n1/connz")
					if err != nil {
						return err
					}
					defer response.Body.Close()
					_, err = io.ReadAll(response.Body)
					return err
				})
			})
		})
	}
}

func TestSilenceOverNATS(t *testing.T) {
	for name, delays := range map[string]struct{ statsz, varz, connz time.Duration }{
		"dead":        {time.Hour, time.Hour, time.Hour},
		"busy server": {0, 2 * testLimit, 2 * testLimit},
		"slow route":  {time.Hour, testLimit * 3 / 4, 2 * testLimit},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b := brokertest.Start(t)
				pub, err := publisher.Connect(t.Context(), b.URL(), publisher.Config{Dial: b.Dial})
				testenv.Must(t, err)
				defer pub.Close()
				s := &silence{limit: testLimit}
				ask := s.watchedAsk(pub, func(ctx context.Context, m doctor.Message) ([][]byte, error) {
					delay := map[string]time.Duration{"N.STATSZ": delays.statsz, "N.VARZ": delays.varz, "N.CONNZ": delays.connz}
					return nil, wait.For(ctx, delay[strings.TrimPrefix(m.Subject, serverRequests)])
				})
				checkSilence(t, s, name == "dead", func() error {
					_, err := ask(t.Context(), doctor.Message{Subject: serverRequests + "N.CONNZ"})
					return err
				})
			})
		})
	}
}

func TestSlowListIsRequestedAgain(t *testing.T) {
	for name, tc := range map[string]struct {
		delays       []time.Duration // of the copies
		wantRequests int
		wantTime     time.Duration
	}{
		"quick":            {[]time.Duration{0}, 1, 0},
		"a new element":    {[]time.Duration{4 * time.Second, 0}, 2, time.Second},
		"only a long list": {[]time.Duration{1500 * time.Millisecond, 1500 * time.Millisecond}, 2, 1500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var requests atomic.Int32
				ask := askAgainAfter(time.Second, plainTimer, func(ctx context.Context, _ doctor.Message) ([][]byte, error) {
					return [][]byte{[]byte("list")}, wait.For(ctx, tc.delays[requests.Add(1)-1])
				})
				began := time.Now()
				answers, err := ask(t.Context(), doctor.Message{Subject: doctor.ConsumerListAPI + "orders"})
				took := time.Since(began)
				time.Sleep(time.Minute)
				if err != nil || len(answers) != 1 || took != tc.wantTime || int(requests.Load()) != tc.wantRequests {
					t.Errorf("%q, %v, after %v and %d requests", answers, err, took, requests.Load())
				}
			})
		})
	}
}
