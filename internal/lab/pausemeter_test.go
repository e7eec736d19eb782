//go:build slow

package lab

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPauseMeter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := NewPauseMeter()
		defer m.Close()
		time.Sleep(time.Minute) // its ticks come on time
		if length := m.within(time.Hour); length != 0 {
			t.Errorf("pauses of %v in a process that ran", length)
		}
		m.add(time.Now(), minPause-1)
		m.add(time.Now(), 200*time.Millisecond)
		time.Sleep(3 * time.Second)
		m.add(time.Now(), 300*time.Millisecond)
		if length := m.within(time.Second); length != 300*time.Millisecond {
			t.Errorf("pauses of %v within a second", length)
		}
		if length := m.within(pauseWindow); length != 500*time.Millisecond {
			t.Errorf("pauses of %v in all", length)
		}
		for range 2 * maxPauses {
			m.add(time.Now(), time.Second)
		}
		if n := int(m.within(0) / time.Second); n != maxPauses {
			t.Errorf("%d pauses kept", n)
		}
	})
}
