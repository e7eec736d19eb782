package readers

import (
	"sync"
	"sync/atomic"
	"time"

	"vigil/internal/protocol/wire"
)

// Host is the connection of a Driver.
type Host interface {
	// Listen begins or ends to pass the messages with this subject to HandleAnswer. The Driver holds its lock.
	Listen(subject string, isOn bool)
	// Facts returns the present facts for the subjects of Tracker.SubjectsToCheck. With isClosed, the Driver forgets all readers.
	Facts(subjects []string) (_ Facts, isClosed bool)
	// Request sends an empty request, and waits for the answer. The program must not notice a denial.
	Request(subject string) (answer []byte, err error)
	// Report is called when a reader of this stream has become deaf.
	Report(stream string, err error)
}

// Driver runs a Tracker for a Host. It is safe for concurrent use. Its timer runs only while there are readers.
type Driver struct {
	host Host
	err  atomic.Pointer[error]

	mu sync.Mutex

	// Guarded by mu.
	tracker   Tracker
	timer     *time.Timer // nil before the first reader
	timerAt   time.Time   // zero while the timer does not run
	isStopped bool
}

// NewDriver returns a Driver without readers. isProxy and program are as in Tracker.
func NewDriver(host Host, isProxy bool, program Program) *Driver {
	return &Driver{host: host, tracker: Tracker{IsProxy: isProxy, Program: program}}
}

// Err returns Tracker.Err. It waits for no lock.
func (d *Driver) Err() error {
	if err := d.err.Load(); err != nil {
		return *err
	}
	return nil
}

// HandleRequest calls Tracker.HandleRequest.
func (d *Driver) HandleRequest(op *wire.Op) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.isStopped {
		d.applyLocked(d.tracker.HandleRequest(op, time.Now()))
	}
}

// HandleAnswer calls Tracker.HandleAnswer.
func (d *Driver) HandleAnswer(inbox string, a Answer) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.applyLocked(d.tracker.HandleAnswer(inbox, a, time.Now()))
}

// HandleDeliveries calls Tracker.HandleDeliveries.
func (d *Driver) HandleDeliveries(inbox string, n int) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tracker.HandleDeliveries(inbox, n, time.Now())
}

// Adopt calls Tracker.Adopt.
func (d *Driver) Adopt(w *Waiting) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.isStopped {
		d.applyLocked(d.tracker.Adopt(w, time.Now()))
	}
}

// Stop ends the Driver for good, and returns the readers that still wait.
func (d *Driver) Stop() []*Waiting {
	d.mu.Lock()
	defer d.mu.Unlock()
	waiting := d.tracker.AllWaiting()
	d.isStopped = true
	d.applyLocked(d.tracker.Stop())
	d.err.Store(nil)
	return waiting
}

// applyLocked carries out the actions that need the lock, sets the timer, and returns the other actions.
func (d *Driver) applyLocked(actions []Action) (others []Action) {
	for _, a := range actions {
		if a.Kind == Listen || a.Kind == StopListening {
			d.host.Listen(a.Subject, a.Kind == Listen)
		} else {
			others = append(others, a)
		}
	}
	switch next := d.tracker.NextTick(); {
	case next.Equal(d.timerAt):
	case next.IsZero():
		d.timer.Stop()
	case d.timer == nil:
		d.timer = time.AfterFunc(time.Until(next), d.tick)
	default:
		d.timer.Reset(time.Until(next))
	}
	d.timerAt = d.tracker.NextTick()
	return others
}

// tick asks the Host without the lock: the program's library may hold its own locks while it calls HandleRequest.
func (d *Driver) tick() {
	d.mu.Lock()
	now := time.Now()
	subjects := d.tracker.SubjectsToCheck(now)
	d.mu.Unlock()
	facts, isClosed := d.host.Facts(subjects)
	if isClosed {
		d.Stop()
		return
	}
	d.mu.Lock()
	actions := d.applyLocked(d.tracker.Tick(facts, now))
	d.err.Store(new(d.tracker.Err()))
	d.mu.Unlock()
	for _, a := range actions {
		if a.Kind == Report {
			d.host.Report(a.Stream, a.Err)
		} else {
			go d.request(a, now) // Owned by the Driver. Ends with the request's timeout.
		}
	}
}

func (d *Driver) request(a Action, askedAt time.Time) {
	answer, err := d.host.Request(a.Subject)
	if err != nil || a.Kind != AskForStream {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.tracker.HandleStream(a.Subject, answer, askedAt, time.Now())
}
