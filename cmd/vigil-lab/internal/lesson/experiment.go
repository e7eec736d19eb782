package lesson

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// Experiment is one of the lesson's experiments: a client sends PINGs to a server that sleeps before it
// answers. While the server sleeps, a second client sends a TYPE1 message, to show that the server still
// handles other messages. Client and server run in this process and use TCP. Zero fields have defaults.
type Experiment struct {
	// Sleep is how long the server sleeps. The lesson has 60 s, after which the client closes the
	// connection, and 5 s, after which it does not.
	Sleep time.Duration
	// Scale multiplies all times. 0 means 1.
	Scale float64
	// OnLine is called with each log line. Calls are not concurrent. It may be nil.
	OnLine func(Line)
}

// Line is a log line of an experiment.
type Line struct {
	// At is the time since the client connected.
	At time.Duration
	// Who is the source of the line: "client", "server", or "second" for the second client.
	Who  string
	Text string
}

// Outcome is the result of an experiment.
type Outcome struct {
	SleepS float64 `json:"sleep_s"`
	Scale  float64 `json:"scale"`
	// Heartbeats is the number of PINGs that the client sent, and Answers the number of PONGs that it
	// received.
	Heartbeats int `json:"heartbeats"`
	Answers    int `json:"answers"`
	// Dead is set if the client closed the connection to the silent server. If it is not set, the
	// client has received two rounds of answers, and the experiment has ended.
	Dead bool `json:"dead"`
	// DeadAfterMS is the time from the last received byte until the client closed the connection. It
	// is nil if Dead is not set.
	DeadAfterMS *float64 `json:"dead_after_ms"`
	// DueMS is the expected value of DeadAfterMS, computed from the lesson's times.
	DueMS float64 `json:"due_ms"`
	// Pauses is how often this process did not get any CPU time for a while during the last silence.
	// After each pause the client begins again with the first PING.
	Pauses int `json:"pauses"`
	// ProcessedMS is the time from the second client's dial until the server has handled its TYPE1. It
	// is nil if the experiment ended first.
	ProcessedMS *float64 `json:"processed_ms"`
	// Bytes is the size of all messages between the client and the server.
	Bytes int `json:"bytes"`
}

// The lesson's two experiments.
const (
	LongSleep  = 60 * time.Second
	ShortSleep = 5 * time.Second
)

// answersOfTwoRounds is the number of PONGs in two rounds with ShortSleep. A round begins after 10 s of
// silence. In each round, the client sends two PINGs before the first answer arrives.
const answersOfTwoRounds = 4

// experimentRun is the state of a running Experiment.
type experimentRun struct {
	Experiment
	began time.Time

	mu         sync.Mutex
	outcome    Outcome
	type1Sent  time.Time     // just before the TYPE1 was sent
	firstPing  chan struct{} // closed when the client has sent its first PING
	stopClient context.CancelFunc
}

// Run runs the experiment until the client has closed the connection to a silent server, or has
// received two rounds of answers. The error is the reason why the experiment failed.
func (e Experiment) Run(ctx context.Context) (Outcome, error) {
	if e.Scale == 0 {
		e.Scale = 1
	}
	if e.OnLine == nil {
		e.OnLine = func(Line) {}
	}
	if err := CheckScale(e.Scale); err != nil {
		return Outcome{}, err
	}
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return Outcome{}, fmt.Errorf("lesson: experiment: %w", err)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	clientCtx, stopClient := context.WithCancel(ctx)
	defer stopClient()
	x := &experimentRun{Experiment: e, began: time.Now(), firstPing: make(chan struct{}), stopClient: stopClient, outcome: Outcome{
		SleepS: e.Sleep.Seconds(), Scale: e.Scale, DueMS: ms(clientSchedule(e.Scale).Bound()),
	}}
	var others sync.WaitGroup
	defer others.Wait()
	defer cancel()
	// These goroutines end when ctx is done. Run waits for them.
	others.Go(func() { _ = Server{Sleep: e.Sleep, Scale: e.Scale, Say: x.logServer}.Serve(ctx, l) })
	others.Go(func() { x.runSecondClient(ctx, l.Addr().String()) })
	client := Client{Scale: e.Scale, Say: x.logClient, Sent: x.clientSent}
	err = client.Run(clientCtx, l.Addr().String())
	dead, isDead := errors.AsType[*DeadError](err)
	x.mu.Lock()
	defer x.mu.Unlock()
	switch {
	case isDead:
		x.outcome.Dead, x.outcome.DeadAfterMS, x.outcome.Pauses = true, new(ms(dead.Evidence.Silence)), dead.Evidence.Pauses
	case x.outcome.Answers < answersOfTwoRounds:
		return x.outcome, fmt.Errorf("lesson: experiment: %w", err)
	}
	return x.outcome, nil
}

// runSecondClient sends a TYPE1 while the server sleeps.
func (x *experimentRun) runSecondClient(ctx context.Context, address string) {
	select {
	case <-x.firstPing:
	case <-ctx.Done():
		return
	}
	x.log("second", "connecting, sending MSG_TYPE1")
	x.mu.Lock()
	x.type1Sent = time.Now()
	x.mu.Unlock()
	second := Client{Scale: x.Scale, Send: []Type{Type1}}
	_ = second.Run(ctx, address) // stays connected until ctx is done
}

// log passes a log line to OnLine.
func (x *experimentRun) log(who, text string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.OnLine(Line{At: time.Since(x.began), Who: who, Text: text})
}

// logServer handles a log line of the server. client is the number of the client that it is about. If the
// line shows that the second client's TYPE1 was handled, logServer records the time.
func (x *experimentRun) logServer(client int, text string) {
	if client > 1 {
		x.mu.Lock()
		if text == "process "+Type1.String() && x.outcome.ProcessedMS == nil {
			x.outcome.ProcessedMS = new(ms(time.Since(x.type1Sent)))
		}
		x.mu.Unlock()
		text += ", of the second client"
	}
	x.log("server", text)
}

// logClient handles a log line of the first client, and counts the answers that it received. After two
// rounds of answers, it ends the client.
func (x *experimentRun) logClient(text string) {
	x.log("client", text)
	if text == pongText {
		x.mu.Lock()
		defer x.mu.Unlock()
		x.outcome.Answers++
		x.outcome.Bytes += MessageSize
		if x.outcome.Answers == answersOfTwoRounds {
			x.stopClient()
		}
	}
}

// clientSent counts a message that the first client has sent.
func (x *experimentRun) clientSent(t Type) {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.outcome.Bytes += MessageSize
	if t == Ping {
		if x.outcome.Heartbeats++; x.outcome.Heartbeats == 1 {
			close(x.firstPing)
		}
	}
}

// Verdict returns an error if the result is not the one that the lesson describes.
func (o Outcome) Verdict() error {
	sleeps, cfg := time.Duration(o.SleepS*float64(time.Second)), clientSchedule(1)
	// After a pause of its process, the client may send more PINGs.
	rightPingCount := o.Heartbeats == cfg.Probes || o.Pauses != 0 && o.Heartbeats > cfg.Probes
	switch {
	case sleeps < time.Duration(cfg.Probes)*cfg.Interval:
		if o.Dead {
			return fmt.Errorf("lesson: the client closed the connection to a server that sleeps only for %v", sleeps)
		}
	case !o.Dead || o.Answers != 0 || !rightPingCount:
		return fmt.Errorf("lesson: the client of a server that sleeps for %v should close the connection after %d unanswered heartbeats: %d were sent, %d answered", sleeps, cfg.Probes, o.Heartbeats, o.Answers)
	case o.DeadAfterMS == nil || *o.DeadAfterMS < o.DueMS:
		return fmt.Errorf("lesson: the client closed the connection too soon, before %v ms", o.DueMS)
	}
	if o.ProcessedMS == nil {
		return errors.New("lesson: the server did not handle the second client's message while it slept")
	}
	return nil
}

// ms returns a duration in milliseconds.
func ms(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
