package client

import (
	"bytes"
	"log"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/internal/testenv"
)

// defaultLogOf runs a test in virtual time, and returns the kinds of the events that slog.Default() got meanwhile.
func defaultLogOf(t *testing.T, test func(*rig)) string {
	var out bytes.Buffer
	defer log.SetOutput(log.Writer())
	log.SetOutput(&out) // the initial slog.Default() writes there
	synctest.Test(t, func(t *testing.T) { test(newRig(t)) })
	var kinds []string
	for _, match := range regexp.MustCompile(`event=(\w+) .* name=logged`).FindAllStringSubmatch(out.String(), -1) {
		kinds = append(kinds, match[1])
	}
	return strings.Join(kinds, " ")
}

// connectLogged connects without the rig's OnEvent.
func (r *rig) connectLogged(cfg Config) (err error) {
	cfg.Dial, cfg.Name = r.net.DialContext, "logged"
	r.client, err = Connect(r.t.Context(), address, cfg)
	return err
}

func TestLossesGoToTheDefaultLogger(t *testing.T) {
	for name, tc := range map[string]struct {
		cfg  Config
		want string
	}{
		"default": {Config{}, "lost dropped resumed"},
		"Logger":  {Config{Logger: slog.New(slog.DiscardHandler)}, ""},
		"OnEvent": {Config{OnEvent: func(connection.Event) {}}, ""},
	} {
		got := defaultLogOf(t, func(r *rig) {
			r.peer.start()
			tc.cfg.AwayAge = time.Second
			testenv.Must(r.t, r.connectLogged(tc.cfg))
			r.stop()
			r.publish("1")
			time.Sleep(5 * time.Second)
			r.restart("new")
			testenv.Must(r.t, r.client.Close())
			r.peer.stop()
		})
		if got != tc.want {
			t.Errorf("%s: the log has %q, want %q", name, got, tc.want)
		}
	}
}

func TestFailedConnectIsNotLogged(t *testing.T) {
	got := defaultLogOf(t, func(r *rig) {
		err := r.connectLogged(Config{})
		if err == nil {
			r.t.Error("Connect has succeeded without a server")
		}
	})
	if got != "" {
		t.Errorf("the log has %q", got)
	}
}

func TestDefaultLoggerGetsTenOfAKindInAMinute(t *testing.T) {
	got := defaultLogOf(t, func(r *rig) {
		r.peer.start()
		testenv.Must(r.t, r.connectLogged(Config{}))
		for range 2 {
			for range 15 {
				r.client.Emit(connection.Event{Kind: connection.EventDropped, At: time.Now()})
				synctest.Wait()
			}
			r.client.Emit(connection.Event{Kind: connection.EventStalled, At: time.Now()})
			time.Sleep(time.Minute)
		}
		testenv.Must(r.t, r.client.Close())
		r.peer.stop()
	})
	if want := strings.Repeat(strings.Repeat("dropped ", 10)+"stalled ", 2); got+" " != want {
		t.Errorf("the log has %q, want %q", got, want)
	}
}
