package natsprivate

import (
	"sync"
	"testing"

	"go.uber.org/goleak"

	"vigil/internal/testsupport/testenv/virtualtime"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestCheckWrites(t *testing.T) {
	if err := CheckWrites(); err != nil {
		t.Fatal(err)
	}
}

// Many rehearsals compete for the CPUs. None may fail because of that.
func TestCheckOnABusyMachine(t *testing.T) {
	var all sync.WaitGroup
	for range 200 {
		all.Go(func() {
			if err := checkBehaviour(); err != nil {
				t.Error(err)
			}
		})
	}
	all.Wait()
}

func TestIsVirtualTime(t *testing.T) {
	if isVirtualTime() {
		t.Error("the behaviour is never checked")
	}
	virtualtime.Test(t, func(t *testing.T) {
		if !isVirtualTime() {
			t.Error("the rehearsal would run within synctest")
		}
	})
}

func BenchmarkCheck(b *testing.B) {
	for b.Loop() {
		if err := checkBehaviour(); err != nil {
			b.Fatal(err)
		}
	}
}
