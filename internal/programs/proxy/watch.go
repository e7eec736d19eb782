package proxy

import (
	"context"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
	"vigil/internal/wait"
)

const (
	// hangTime is how long a client may show no sign of life before the proxy stops sending PINGs to its server.
	hangTime = 3 * time.Second
	// firstServerPing is when nats-server sends its first PING to a new client.
	firstServerPing = 2 * time.Second
	// A client that has reconnected has sent all its SUBs if none has arrived for subscribeTime. Some clients subscribe
	// all the time, so the proxy waits at most maxSubscribeWaits times.
	subscribeTime, maxSubscribeWaits = 100 * time.Millisecond, 10
)

// watch watches both peers, until the session ends.
//
// A server sends no PING to a client from which it gets PINGs. So the proxy's PINGs would hide a client that hangs. While
// it does, the proxy is silent, too: the server's own settings then decide when to close the connection.
func (s *session) watch() {
	d := newDriver(s)
	defer d.stop()
	select {
	case <-s.loggingIn.Done():
	case <-s.slowLogin: // a client that is logging in expects only its PONG, so it must get no PING
		s.watchServer(d, s.loggingIn.Done())
		<-s.loggingIn.Done()
	}
	if s.ctx.Err() != nil {
		return
	}
	if s.isRetry {
		s.tasks.Go(s.confirmSubscriptions)
	}
	s.tasks.Go(d.followLameDuck)
	for s.ctx.Err() == nil {
		awake, markHanging := context.WithCancel(s.ctx)
		var silentSince time.Time
		s.tasks.Go(func() {
			defer markHanging()
			silentSince = s.awaitHang()
		})
		s.watchServer(d, awake.Done())
		<-awake.Done()
		if s.ctx.Err() == nil {
			s.proxy.status.hang(s, silentSince)
			s.client.Activity.AwaitByte(silentSince.Add(time.Millisecond), s.ctx.Done()) // LastHeard varies by some nanoseconds
		}
	}
}

// await waits until done is closed, and returns false if the session ends before.
func (s *session) await(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-s.ctx.Done():
		return false
	}
}

// awaitHang returns when the client hangs, or the session ends. The result is when the client's last data has arrived.
func (s *session) awaitHang() (silentSince time.Time) {
	// Only a silent client gets PINGs. One that publishes may have closed its socket already. Its kernel would answer with
	// a reset, and discard the messages that it has not sent yet.
	apply := func(d liveness.Decision) {
		if d.Ping && d.Evidence.Probes > 0 {
			s.client.ping()
		}
	}
	for {
		s.awaitReader()
		loss := s.client.watcher(heartbeat.Within(hangTime), apply).Run(s.ctx.Done())
		if loss == nil {
			return time.Time{}
		}
		isWaitingForServer := s.client.Activity.Busy.Load() // then its PONG cannot be read
		if !isWaitingForServer && !s.onlyPublishes() {
			return loss.Evidence.LastHeard
		}
	}
}

// awaitReader waits while the client has no reason to read. If it closed its socket with an unread PING, its kernel would
// discard the messages that it has not sent yet. An unused connection is spared only as long as nats-server spares it.
func (s *session) awaitReader() {
	for s.ctx.Err() == nil && !s.interest().hasSubs {
		var spared <-chan time.Time
		if !s.onlyPublishes() {
			rest := firstServerPing - time.Since(s.began)
			if rest <= 0 {
				return
			}
			spared = time.After(rest)
		}
		select {
		case <-spared:
		case <-s.subs.added:
		case <-s.ctx.Done():
		}
	}
}

// watchServer returns when stop is closed, or when the session has ended.
func (s *session) watchServer(driver *driver, stop <-chan struct{}) {
	w := s.server.watcher(s.proxy.cfg.Heartbeat, func(d liveness.Decision) {
		if d.Ping {
			s.server.ping()
		}
		s.proxy.status.decide(s, d)
	})
	for {
		loss := w.Run(stop)
		if loss == nil {
			return
		}
		if !loss.Cause.Stale() {
			driver.handle(lines.Event{Kind: lines.Ended, Loss: loss})
			s.leaveServer(loss)
			return
		}
		driver.handle(lines.Event{Kind: lines.Stale, Loss: loss})
		isAlive := w.AwaitRecovery(loss, s.ctx.Done(), nil)
		if !isAlive {
			s.leaveServer(loss)
			return
		}
		driver.handle(lines.Event{Kind: lines.Alive})
	}
}

// leaveServer ends a session whose server has failed.
func (s *session) leaveServer(loss *connection.Loss) {
	if loss.Cause.Stale() {
		s.proxy.dialer.servers.markSilent(s.server.address)
	}
	tcp := liveness.TCPInfo(s.server.Conn, s.server.Activity)
	dial := s.server.Activity.Dials.Result()
	isCutOff := liveness.IsCutOff(loss, tcp, dial)
	s.server.wasCutOff.Store(isCutOff)
	if s.ctx.Err() != nil { // the client may have ended, and a paused server can still get its data
		return
	}
	s.end(loss)
	switch {
	case liveness.MayBePaused(loss, tcp, dial):
		s.server.spool.leave(&s.proxy.spools)
	case isCutOff:
		repeat := liveness.Reset(s.server.Conn)
		s.proxy.tasks.Go(func() { repeat(s.proxy.shutdown.begun) })
	default:
		s.server.Close()
	}
}

// confirmSubscriptions ends the deaf window of a client that has reconnected.
//
// A busy client may send its SUBs long after the login. So a wait counts only if the client answers a PING before and after
// it. One PING is not enough: nats.js answers it before it subscribes, if it reads it together with the end of the login.
func (s *session) confirmSubscriptions() {
	s.awaitClient()
	hasGap := s.proxy.status.confirmRetry(s)
	if !hasGap {
		return
	}
	for range maxSubscribeWaits {
		before := s.countSUBs()
		_ = wait.For(s.ctx, subscribeTime)
		s.awaitClient()
		if s.countSUBs() == before {
			break
		}
	}
	if s.ctx.Err() == nil && s.await(s.server.ping()) {
		s.proxy.status.resume(s)
	}
}

// awaitClient waits until the client shows that it runs. A handwritten one may send data, but answer no PING.
func (s *session) awaitClient() {
	answered := s.client.ping()
	for {
		select {
		case <-answered:
			return
		case <-s.ctx.Done():
			return
		case <-time.After(hangTime):
			if time.Since(s.client.Activity.LastHeard()) < hangTime || s.onlyPublishes() {
				return
			}
		}
	}
}
