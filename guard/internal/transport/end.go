package transport

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/client/takeback"
)

// Ending describes the end of a transport.
type Ending struct {
	Loss     *connection.Loss
	WasStale bool // OnStale was called with this Loss

	// Only set with WasStale.
	TakenBack   connection.Tally
	TakeBackErr error
}

// endState is the state of End.
type endState struct {
	hasBegun atomic.Bool // the lock of a sync.Once would stop the clock of testing/synctest
	// isLeftToClose is set when Close begins to send the held data. Close has its own time limit,
	// and an end by the watcher would discard the rest of that data.
	isLeftToClose atomic.Bool
	isFinal       atomic.Bool              // the last write of nats.go's Close was seen, perhaps before the close signal
	lastPing      atomic.Pointer[lastPing] // nil until the program's Close needs one

	// Fixed after construction.
	done        chan struct{}
	finished    chan struct{} // closed when End returns
	mayReport   chan struct{} // closed when Read may return the loss to nats.go
	allowReport func()        // closes mayReport; further calls do nothing
	readFailed  chan struct{} // closed when nats.go has parsed all data that it will get
	failRead    func()        // closes readFailed; further calls do nothing

	// Set before done is closed.
	loss       *connection.Loss
	isDraining bool // nats.go still handles the messages that have arrived

	// Set before finished is closed.
	isUnread bool // the server has not confirmed the last messages in time
}

// Done returns a channel that is closed when c has ended.
func (c *Conn) Done() <-chan struct{} { return c.end.done }

// HasEnded reports whether Done is closed.
func (c *Conn) HasEnded() bool {
	select {
	case <-c.end.done:
		return true
	default:
		return false
	}
}

// EndLoss returns the reason for the end, or nil before it.
func (c *Conn) EndLoss() *connection.Loss {
	if !c.HasEnded() {
		return nil
	}
	return c.end.loss
}

// End closes the socket, and nats.go gets loss as the reason. A stale transport keeps the loss with
// which it became stale. Only the first call has an effect, and the others wait for it.
func (c *Conn) End(loss *connection.Loss) {
	hasBegun := c.end.hasBegun.Swap(true)
	if hasBegun {
		<-c.end.finished
		return
	}
	defer close(c.end.finished)
	if c.HasTriedLogin() && !errors.Is(loss, ErrClosedByNATS) {
		c.client.awaitDrainSignal()
		c.end.isDraining = c.client.IsDraining()
	}
	tcp := c.TCP() // before takeBack disconnects the socket
	e := Ending{Loss: loss}
	if staleLoss := c.StaleLoss(); staleLoss != nil {
		e = Ending{Loss: staleLoss, WasStale: true}
		e.TakenBack, e.TakeBackErr = c.takeBack(c.exit(staleLoss, tcp))
	} else {
		c.completeLoss(loss)
	}
	c.end.loss = e.Loss
	close(c.end.done)
	if program := c.client.program(); !program.IsClosed() {
		program.extras.remove(c)
	}
	if c.end.isDraining {
		// Owned by the transport. Ends when nats.go has drained its subscriptions, or is
		// closed.
		go c.reportAfterDrain()
	} else {
		c.end.allowReport() // Read still waits for OnEnd, in its own call of End
	}
	if wait, ok := c.waitBeforeReport(e.Loss); ok {
		c.linger(wait)
		liveness.Close(c.Conn, c.Activity)
		c.host.OnEnd(c, e)
		return
	}
	c.host.OnEnd(c, e)
	c.closeSocket(c.exit(e.Loss, tcp))
}

// endOnError ends the transport if err is an error of the socket. It returns the error for nats.go
// and its handlers.
func (c *Conn) endOnError(err error) error {
	if err == nil || isTimeout(err) { // after a timeout, the socket still works
		return err
	}
	cause := liveness.CauseOfEnd(connection.CauseOfError(err), c.Server().InLameDuck)
	c.End(&connection.Loss{Cause: cause, Err: err})
	if !c.IsWatched() { // nats.go examines the errors of a login
		return err
	}
	return c.end.loss
}

// completeLoss sets the missing fields of a loss.
func (c *Conn) completeLoss(loss *connection.Loss) {
	loss.Server = c.Server().Name
	if loss.Cause.Stale() && loss.Err == nil {
		loss.Err = nats.ErrStaleConnection // the error that programs know from nats.go
	}
	if loss.At.IsZero() {
		loss.At = time.Now()
	}
	if loss.Evidence.LastHeard.IsZero() {
		loss.Evidence.LastHeard = c.Activity.LastHeard()
		loss.Evidence.Silence = loss.At.Sub(loss.Evidence.LastHeard)
	}
}

// reportAfterDrain lets Read return the loss when nats.go has handled the messages that had
// arrived. If nats.go knew of the loss sooner, it would drop them, although the program has called
// Drain. The timeouts of nats.go limit the wait.
func (c *Conn) reportAfterDrain() {
	nc := c.client.Conn()
	drained := nc.StatusChanged(nats.DRAINING_PUBS, nats.CLOSED)
	if nc.Status() == nats.DRAINING_SUBS {
		<-drained
	}
	c.end.allowReport()
}

// exit returns the facts from which package takeback decides about the data in the socket.
func (c *Conn) exit(loss *connection.Loss, tcp connection.TCPEvidence) takeback.Exit {
	// An extra connection never reconnects. Its replies continue on the program's connection, so
	// that one decides whether there is a next connection.
	program := c.client.program()
	return takeback.Exit{
		Loss:      loss,
		TCP:       tcp,
		Dial:      c.Activity.Dials.Result(),
		HasNext:   program.mayReconnect() && !program.IsClosed(),
		HasBuffer: c.client.mayReconnect() && c.client.hasReconnectBuffer(),
		IsHidden:  !c.IsPlain(),
	}
}

func (c *Conn) takeBack(exit takeback.Exit) (connection.Tally, error) {
	ok, err := exit.MayTakeBack()
	if !ok {
		return connection.Tally{}, err
	}
	return c.out.published.takeBack(c.Conn)
}

// closeSocket gives a server that may be paused a half-close, so that it still reads the published
// messages when it continues. A server that is cut off gets a reset, so that they do not arrive
// after newer ones.
func (c *Conn) closeSocket(exit takeback.Exit) {
	program := c.client.program()
	switch {
	case c.client.IsClosed():
		c.linger(liveness.WaitOfClose(c.client.beginClose()))
	case exit.MayBePaused():
		program.goUntilDone(liveness.HalfClose(c.Conn, c.Activity))
	case exit.MustReset():
		program.goUntilDone(liveness.Reset(c.Conn))
	}
	liveness.Close(c.Conn, c.Activity)
}
