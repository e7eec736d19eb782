package guard_test

import (
	"log"
	"log/slog"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testenv"
)

func TestOutageGoesToTheDefaultLogger(t *testing.T) {
	for name, tc := range map[string]struct {
		cfg  guard.Config
		want string
	}{
		"the defaults": {guard.Config{}, "lost resumed"},
		"OnEvent":      {guard.Config{OnEvent: func(connection.Event) {}}, ""},
		"Logger":       {guard.Config{Logger: slog.New(slog.DiscardHandler)}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			previous := log.Writer()
			log.SetOutput(&out) // the initial slog.Default() writes there
			defer log.SetOutput(previous)
			synctest.Test(t, func(t *testing.T) {
				b, dialer := startInMemory(t)
				nc := testenv.MustGet[*nats.Conn](t)(natsConnect(b.URL(), dialer, nats.Name("logged"), guard.Option(tc.cfg)))
				defer nc.Close()
				time.Sleep(time.Second)
				b.Kill(t)
				b.Restart(t)
				time.Sleep(10 * time.Second)
			})
			log.SetOutput(previous) // ends all writes to out
			var kinds []string
			for _, match := range regexp.MustCompile(`event=(\w+) .* name=logged`).FindAllStringSubmatch(out.String(), -1) {
				kinds = append(kinds, match[1])
			}
			if got := strings.Join(kinds, " "); got != tc.want {
				t.Errorf("the log has %q, want %q:\n%s", got, tc.want, &out)
			}
		})
	}
}
