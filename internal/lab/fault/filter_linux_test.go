//go:build slow

package fault

import (
	"fmt"
	"sync"
	"testing"

	"vigil/internal/testenv"
)

// The hosts of a switch share a filter. A host that mends its cut must find its rules, even while
// other hosts change theirs. Otherwise its packets are dropped forever.
func TestConcurrentRules(t *testing.T) {
	testenv.NeedAll(t)
	f := needSwitch(t).filter
	var hosts sync.WaitGroup
	for n := range 24 {
		hosts.Go(func() {
			tag := fmt.Sprintf("p%d-", n)
			for range testenv.Pick(0, 5, 50) {
				_, errCut := f.replace(tag, f.rule(tag, dropVerdict(), onPort(tag, ToHost)), f.rule(tag, dropVerdict(), onPort(tag, FromHost)))
				_, errMend := f.replace(tag)
				f.mu.Lock()
				_, left, err := f.rules(tag)
				f.mu.Unlock()
				if errCut != nil || errMend != nil || err != nil || len(left) > 0 {
					t.Errorf("%s: %d rules are left; errors: %v, %v, %v", tag, len(left), errCut, errMend, err)
					return
				}
			}
		})
	}
	hosts.Wait()
}
