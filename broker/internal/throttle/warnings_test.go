package throttle

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestWarnings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		w := NewWarnings(slog.New(slog.NewTextHandler(&log, nil)))
		for period := 1; period <= 2; period++ {
			for i := range MaxWarnings + 3 {
				allowed := w.Allow("flood")
				if allowed != (i < MaxWarnings) {
					t.Errorf("period %d, warning %d: allowed is %v", period, i, allowed)
				}
			}
			allowed := w.Allow("rare")
			if !allowed {
				t.Error("a flood hides another kind")
			}
			time.Sleep(WarningPeriod)
			synctest.Wait()
			if text := log.String(); strings.Count(text, "about=flood left_out=3\n") != period || strings.Contains(text, "rare") {
				t.Errorf("period %d: logged\n%s", period, text)
			}
		}
	})
}
