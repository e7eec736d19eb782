package natsprivate

import (
	"errors"
	"fmt"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats.go"
)

// CheckWrites returns nil if this release of nats.go reacts to the writes of this package as
// expected. Names and types do not show that: nats.go has changed the meaning of pBytes without
// changing either. A list of allowed versions would turn the protection off at each new release.
//
// The first call tries the writes on connections in memory, which takes about 20 ms. If nats.go
// does not react at all, it takes 5 to 10 s. Later calls return the same result.
//
// The check has two limits. It cannot catch a panic in one of nats.go's own goroutines. And within
// testing/synctest it compares only names and types, because nats.go's pool of timers would pass a
// virtual timer to other tests.
func CheckWrites() error {
	err := checkFieldsOnce()
	if err != nil || isVirtualTime() {
		return err
	}
	return checkBehaviourOnce()
}

var (
	checkFieldsOnce    = sync.OnceValue(checkFields)
	checkBehaviourOnce = sync.OnceValue(checkBehaviour)
)

// isVirtualTime reports whether the caller runs in testing/synctest. Only that clock has no
// monotonic reading.
func isVirtualTime() bool {
	now := time.Now()
	return now == now.Round(0) // Round(0) removes the monotonic reading
}

func checkFields() error {
	sub := finder{owner: reflect.ValueOf(new(nats.Subscription))}
	findSubFields(&sub)
	conn := finder{owner: reflect.ValueOf(new(nats.Conn))}
	find[sync.RWMutex](&conn, "subsMu")
	find[int64](&conn, "ssid")
	missing := slices.Concat(sub.missing, conn.missing, missingBarrierFields())
	if len(missing) > 0 {
		return fmt.Errorf("these private fields have changed: %s", strings.Join(missing, ", "))
	}
	return nil
}

// checkBehaviour runs the rehearsal in a goroutine, because a changed nats.go may block or panic.
func checkBehaviour() error {
	result := make(chan error, 1)
	// Ends with the rehearsal. If nats.go blocks that for good, it stays.
	go func() {
		defer func() {
			if p := recover(); p != nil {
				result <- fmt.Errorf("the check of its private fields panics: %v", p)
			}
		}()
		result <- rehearse()
	}()
	// A step that fails by itself ends sooner, and has a better error.
	hasEnded := poll(2*maxPolls, func() bool { return len(result) > 0 })
	if !hasEnded {
		return errors.New("the check of its private fields does not end")
	}
	return <-result
}

// maxPolls limits each wait of the rehearsal. It counts polls and not time: on a busy or stopped
// machine, each poll takes longer, so nats.go's goroutines still get as many chances to run.
const maxPolls = 5000

func poll(limit int, isDone func() bool) bool {
	for range limit {
		if isDone() {
			return true
		}
		time.Sleep(time.Millisecond)
		runtime.Gosched() // a timer lets this goroutine run before those that wait for a CPU
	}
	return false
}

func eventually(isDone func() bool) bool { return poll(maxPolls, isDone) }
