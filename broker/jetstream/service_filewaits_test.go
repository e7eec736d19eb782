package jetstream

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/internal/store/vfs"
)

func TestFileWaits(t *testing.T) {
	for name, c := range map[string]struct {
		starting, stopping bool
		held, want         time.Duration
		warnings           int
	}{
		"briefly":      {held: time.Second / 2, want: time.Second / 2},
		"for minutes":  {held: 10 * time.Minute, want: 10 * time.Minute, warnings: 10},
		"at the start": {starting: true, held: time.Hour, want: 5 * time.Minute, warnings: 5},
		"at the stop":  {stopping: true, held: time.Hour, want: time.Second, warnings: 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var log strings.Builder
				s := New(Config{Logger: slog.New(slog.NewTextHandler(&log, nil))}).(*streamService)
				s.served.Store(!c.starting)
				if c.stopping {
					s.Leave()
				}
				start, hadProblem := time.Now(), false
				err := vfs.Waiter(s.fileWaits.begin).Do(func() error {
					hadProblem = s.Health().Problem != ""
					if time.Since(start) < c.held {
						return vfs.ErrInUse
					}
					return nil
				})
				succeeds := c.want == c.held
				if waited := time.Since(start).Truncate(time.Second / 2); waited != c.want || (err == nil) != succeeds {
					t.Errorf("the result is %v after %v, want one after %v", err, waited, c.want)
				}
				if hadProblem != (c.want > time.Minute) || s.Health().Problem != "" {
					t.Errorf("problem during the wait: %t; after it: %q", hadProblem, s.Health().Problem)
				}
				logsEnd := strings.Contains(log.String(), "available again")
				if strings.Count(log.String(), "WARN") != c.warnings || logsEnd != (succeeds && c.warnings > 0) {
					t.Errorf("want %d warnings, and the end of a logged wait:\n%s", c.warnings, &log)
				}
			})
		})
	}
}
