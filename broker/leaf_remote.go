package broker

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"slices"
	"sync/atomic"
	"time"
)

// hubDialer keeps the broker connected to the hub of one LeafRemote.
type hubDialer struct {
	// Fixed after construction.
	leaves     *leaves
	configured []hubAddress
	stop       context.CancelFunc
	done       chan struct{} // closed when run has returned

	remote atomic.Pointer[LeafRemote] // a reload may replace its login and certificates
	// hub is the current connection. It is nil until both sides have each other's subscriptions. It changes
	// under leaves.mu, so that monitoring counts a connection either as open or as closed.
	hub     atomic.Pointer[leafConn]
	problem atomic.Pointer[string] // the last failure; nil while it is connected
	// announced has the other servers of the hub's cluster.
	announced atomic.Pointer[[]hubAddress]
	// needsTLS applies to all addresses. As in nats-server, it is set by a wss URL, or by the first TLS handshake.
	needsTLS atomic.Bool
}

const (
	// When all addresses have failed, the dialer waits before it tries them again: for about
	// leafRetryFirst, and twice as long after each further round, up to leafRetryLast.
	leafRetryFirst = 100 * time.Millisecond
	leafRetryLast  = time.Second
	// maxAnnounced limits the addresses that the dialer learns from the hub.
	maxAnnounced = 64
	// maxLoggedFailures limits the different failures that are logged between two connections.
	maxLoggedFailures = 100
)

// update starts and stops dialers, so that there is one for each remote. Only Start and Reload call it.
func (ls *leaves) update(remotes []LeafRemote) {
	next := make([]*hubDialer, len(remotes))
	for _, d := range ls.allRemotes() {
		i := slices.IndexFunc(remotes, func(r LeafRemote) bool { return r.sameSettings(d.remote.Load()) })
		if i >= 0 && d.keepsLogin(&remotes[i]) {
			d.remote.Store(&remotes[i])
			next[i] = d
			continue
		}
		d.stop()
		<-d.done // two connections to the same hub would be a loop
	}
	for i := range remotes {
		if next[i] == nil {
			next[i] = ls.startDialer(&remotes[i])
		}
	}
	ls.remotes.Store(&next)
}

// keepsLogin reports whether remote gives the login of the current connection. It also returns true if
// there is no connection, or if remote.Login fails: the dialer could not connect again.
func (d *hubDialer) keepsLogin(remote *LeafRemote) bool {
	lc := d.hub.Load()
	if lc == nil {
		return true
	}
	login, err := remote.login(d.leaves.lifetime, lc.addr.url.User, lc.info.Nonce)
	return err != nil || login == lc.sentLogin
}

// startDialer must be called while ls.remotes has the dialers from before the reload.
func (ls *leaves) startDialer(remote *LeafRemote) *hubDialer {
	ctx, stop := context.WithCancel(ls.lifetime)
	d := &hubDialer{leaves: ls, stop: stop, done: make(chan struct{})}
	d.remote.Store(remote)
	d.configured, _ = remote.addresses() // the configuration was checked
	d.needsTLS.Store(d.hasWSS() || slices.ContainsFunc(ls.allRemotes(), d.inheritsTLSFrom))
	// This goroutine ends with ctx. Shutdown and leaves.update wait for it.
	ls.running.Go(func() {
		defer close(d.done)
		d.run(ctx)
	})
	return d
}

// run connects to one address after the other, until ctx is done.
func (d *hubDialer) run(ctx context.Context) {
	address, failures, retry := d.configured[0], 0, leafRetryFirst
	logged := make(map[string]bool) // the kinds of failure since the last connection
	var next nextHub
	defer next.closeConn()
	for ctx.Err() == nil {
		lc, err := d.connect(ctx, address, next.conn)
		next = nextHub{}
		if err == nil {
			err = lc.serve(ctx)
			next = lc.next
		}
		if lc != nil && lc.ready {
			clear(logged)
			if time.Since(lc.connectedAt) > leafRetryLast { // otherwise the hub may close each connection at once
				failures, retry = -1, leafRetryFirst
			}
		} else if ctx.Err() == nil {
			err = d.explainTLS(address, err)
			d.setProblem(address, err)
			if kind := failureKind(address, err); !logged[kind] && len(logged) < maxLoggedFailures {
				logged[kind] = true
				d.leaves.log.Warn("cannot connect to the hub", "account", d.remote.Load().account(), "hub", address.url.Host, "error", err)
			}
		}
		all := slices.Concat(d.configured, d.announcedHubs())
		address = address.next(all)
		if lc != nil && address.url.Host == lc.raw.RemoteAddr().String() { // the lost hub, which was reached by its name
			address = address.next(all)
		}
		if next.address.url != nil {
			address = next.address
		}
		wait := waitAfterRefusal(err)
		failures++
		if wait == 0 && failures >= len(all) {
			wait, failures, retry = retry/2+rand.N(retry), 0, min(2*retry, leafRetryLast)
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
		}
	}
}

// failureKind returns a string that is the same for repeated failures. So it omits the local port.
func failureKind(address hubAddress, err error) string {
	if op, ok := errors.AsType[*net.OpError](err); ok {
		err = op.Err
	}
	return address.url.Host + " " + err.Error()
}

// learn records the servers of the hub's cluster. They get the login of the address from.
// With WebSocket, they keep its scheme and path.
func (d *hubDialer) learn(info *hubInfo, from hubAddress) {
	hosts := info.LeafURLs
	if from.isWebSocket() {
		hosts = info.WebSocketURLs
	}
	if len(hosts) == 0 {
		return
	}
	var announced []hubAddress
	for _, host := range hosts[:min(len(hosts), maxAnnounced)] {
		name, _, err := net.SplitHostPort(host)
		if err != nil || slices.ContainsFunc(slices.Concat(d.configured, announced), func(a hubAddress) bool { return a.url.Host == host }) {
			continue
		}
		u := *from.url
		u.Host = host
		if net.ParseIP(name) != nil && net.ParseIP(from.tlsName) == nil { // few certificates have IP addresses
			name = from.tlsName
		}
		announced = append(announced, hubAddress{&u, name})
	}
	d.announced.Store(&announced)
}

func (d *hubDialer) announcedHubs() []hubAddress {
	if list := d.announced.Load(); list != nil {
		return *list
	}
	return nil
}
