package guard

import (
	"sync"
	"time"
)

// sharedPause is the closePause of a connection. Goroutines can use it at the same time.
type sharedPause struct {
	mu    sync.Mutex
	pause closePause // guarded by mu
}

func (p *sharedPause) isOver(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pause.isOver(now)
}

func (p *sharedPause) begin(now time.Time) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.pause.begin(now)
}
