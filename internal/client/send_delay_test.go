package client

import (
	"context"
	"crypto/tls"
	"errors"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/internal/failover/search"
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

// natsGoWait is the wait after a restart without TLS.
const natsGoWait = natsGoMaxPause + loginTime

// restart starts the peer again as a new process, and returns when the client has reported EventResumed.
func (r *rig) restart(id string) {
	r.t.Helper()
	r.peer.info.ServerID = id
	r.peer.start()
	for !r.client.Connected() {
		time.Sleep(time.Millisecond)
	}
}

// stop closes the peer, and returns when the client has tried for some time to reconnect.
func (r *rig) stop() {
	r.peer.stop()
	time.Sleep(3 * time.Second)
}

// sinceResumed returns the time since the latest EventResumed.
func (r *rig) sinceResumed() time.Duration {
	return time.Since(r.last(connection.EventResumed).At)
}

// send publishes a message with a reply subject and a receipt.
func (r *rig) send(payload string, receipt *Receipt) *Receipt {
	r.t.Helper()
	if err := r.client.PublishWatched(r.t.Context(), "s", "answers", nil, []byte(payload), receipt); err != nil {
		r.t.Fatal(err)
	}
	return receipt
}

// wantWait checks the time from EventResumed until the queued messages are confirmed.
func (r *rig) wantWait(want time.Duration) {
	r.t.Helper()
	r.flush()
	if waited := r.sinceResumed(); waited < want || waited > want+time.Millisecond {
		r.t.Errorf("the messages were confirmed after %v, want %v", waited, want)
	}
}

func TestWaitAfterRestart(t *testing.T) {
	type message struct {
		subject, reply string
		isRequest      bool
	}
	plain := message{subject: "orders.new"}
	withReply := message{subject: "orders.new", reply: "answers"}
	request := message{subject: "price.of", reply: "_INBOX.1", isRequest: true}
	ack := message{subject: "$JS.ACK.ORDERS.billing.1.1.1.0.0"}
	for name, tc := range map[string]struct {
		cfg     Config
		id      string
		cluster string
		peers   []string
		queued  []message
		want    time.Duration
	}{
		"a new process":               {id: "new", queued: []message{plain}, want: natsGoWait},
		"a request and a message":     {id: "new", queued: []message{request, plain}, want: natsGoWait},
		"a reply subject":             {id: "new", queued: []message{withReply}, want: natsGoWait},
		"the same process":            {id: "N", queued: []message{plain}, want: RestartWait},
		"only the name of a cluster":  {id: "new", cluster: "east", queued: []message{plain}, want: natsGoWait},
		"a cluster":                   {id: "new", cluster: "east", peers: []string{"other:4222"}, queued: []message{plain}},
		"only requests and acks":      {id: "new", queued: []message{request, ack}},
		"nothing is queued":           {id: "new"},
		"messages have a maximum age": {id: "new", queued: []message{plain}, cfg: Config{AwayAge: time.Minute}, want: natsGoWait},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, tc.cfg, func(r *rig) {
				r.stop()
				for _, m := range tc.queued {
					receipt := new(Receipt)
					if m.isRequest {
						receipt.Request = r.t.Context()
					}
					err := r.client.PublishWatched(r.t.Context(), m.subject, m.reply, nil, []byte("x"), receipt)
					if err != nil {
						r.t.Fatal(err)
					}
				}
				r.peer.info.Cluster, r.peer.info.ConnectURLs = tc.cluster, tc.peers
				r.restart(tc.id)
				r.wantWait(tc.want)
				if got, _ := r.peer.conn(1).payloads(); len(got) != len(tc.queued) {
					t.Errorf("%d messages arrived, want %d", len(got), len(tc.queued))
				}
			})
		})
	}
}

// nats.go tries again every 2 s, plus up to 0.1 s, or up to 1 s with TLS.
func TestWaitAfterRestartCoversNatsGo(t *testing.T) {
	for hasTLS, want := range map[bool]time.Duration{false: 2350 * time.Millisecond, true: 3250 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			r := newRig(t)
			var cfg Config
			if hasTLS {
				ca := pki.New(t)
				tlsPeer(r.peer, ca.Server("broker"))
				cfg.TLS = &tls.Config{RootCAs: ca.Pool()}
			}
			r.peer.start()
			r.connect(cfg)
			r.stop()
			r.publish("1")
			r.restart("new")
			r.wantWait(want)
			r.end()
		})
	}
}

func TestNoWaitIfOnlyTheConnectionEnds(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		r.peer.stop()
		time.Sleep(search.DefaultBase) // an attempt fails
		r.publish("1")
		r.restart("N")
		r.wantWait(0)
	})
}

func TestWaitAtALateFirstConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.connect(Config{NoWait: true})
		r.publish("1")
		time.Sleep(3 * time.Second)
		r.restart("N")
		r.flush()
		if waited := time.Since(r.last(connection.EventConnected).At); waited != RestartWait {
			t.Errorf("the message has waited for %v", waited)
		}
		r.end()
	})
}

func TestWaitFollowsTheBackoff(t *testing.T) {
	for _, tc := range []struct {
		away       time.Duration
		shortLived int
		want       time.Duration
	}{
		{0, 0, RestartWait},
		{time.Minute, 0, RestartWait},
		{time.Hour, 0, 2250 * time.Millisecond},
		{0, 2, 900 * time.Millisecond},
		{0, 4, 2250 * time.Millisecond},
		{5 * time.Second, 4, RestartWait}, // the long first waits are over
	} {
		got := absence{length: tc.away, shortLived: tc.shortLived, wasServerAway: true}.subscribersWait()
		if got != tc.want {
			t.Errorf("%v away, after %d short connections: %v, want %v", tc.away, tc.shortLived, got, tc.want)
		}
	}
}

// A subscriber makes its next attempt after the end of the last answer that the name is missing.
func TestWaitIncludesTheLagOfAMissingName(t *testing.T) {
	got := absence{length: time.Minute, wasServerAway: true, nameLag: time.Second}.subscribersWait()
	if want := time.Second + RestartWait; got != want {
		t.Errorf("the wait is %v, want %v", got, want)
	}
}

func TestWaitEndsInTime(t *testing.T) {
	const limit = 400 * time.Millisecond
	request := func(r *rig) {
		ctx, cancel := context.WithTimeout(r.t.Context(), limit)
		r.t.Cleanup(cancel)
		r.send("?", &Receipt{Request: ctx})
	}
	end := func(r *rig) {
		ctx, cancel := context.WithTimeout(r.t.Context(), limit)
		defer cancel()
		r.client.SendLast(ctx)
	}
	nothing := func(*rig) {}
	for name, tc := range map[string]struct {
		maxAge        time.Duration
		before, after func(*rig)
	}{
		"AwayAge":          {limit, nothing, nothing},
		"a queued request": {0, request, nothing},
		"a new request":    {0, nothing, request},
		"Close":            {0, nothing, end},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, Config{AwayAge: tc.maxAge, RetryCap: 100 * time.Millisecond}, func(r *rig) {
				r.stop()
				began := time.Now()
				r.publish("1")
				tc.before(r)
				r.restart("new")
				tc.after(r)
				r.flush()
				if took := time.Since(began); took < limit/2 || took >= limit {
					t.Errorf("the queue was sent after %v", took)
				}
				if got, _ := r.peer.conn(1).payloads(); !slices.Contains(got, "1") {
					t.Errorf("the server got %q", got)
				}
			})
		})
	}
}

// The server returns shortly before nats.go's second attempt, so only Vigil's subscribers need a longer wait.
func TestReplyShortensTheWaitAndKeepsItsPlace(t *testing.T) {
	for name, tc := range map[string]struct {
		order []string
		want  time.Duration
	}{
		"after a held message": {[]string{"event", "reply"}, RestartWait},
		"before it":            {[]string{"reply", "event"}, natsGoWait},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, Config{RetryCap: 100 * time.Millisecond}, func(r *rig) {
				r.peer.stop()
				time.Sleep(3800 * time.Millisecond)
				r.restart("new")
				for _, payload := range tc.order {
					r.send(payload, &Receipt{isReply: payload == "reply"})
				}
				r.wantWait(tc.want)
				if got, _ := r.peer.conn(1).payloads(); !slices.Equal(got, tc.order) {
					t.Errorf("the server got %q", got)
				}
			})
		})
	}
}

// Lame duck mode closes the clients one by one, so nats.go's attempts come at other times.
func TestReplyDoesNotShortenTheWaitAfterLameDuckMode(t *testing.T) {
	bubble(t, Config{RetryCap: 100 * time.Millisecond}, func(r *rig) {
		r.peer.conn(0).send(`INFO {"headers":true,"ldm":true}` + "\r\n")
		time.Sleep(time.Second)
		r.peer.stop()
		time.Sleep(3800 * time.Millisecond)
		r.restart("new")
		r.send("event", &Receipt{})
		r.send("reply", &Receipt{isReply: true})
		r.wantWait(natsGoWait)
	})
}

// A lost SYN delays the attempts of nats.go, too.
func TestReplyDoesNotShortenTheWaitAfterASlowAttempt(t *testing.T) {
	bubble(t, Config{RetryCap: 100 * time.Millisecond}, func(r *rig) {
		r.peer.stop()
		time.Sleep(time.Second)
		r.net.Delay(address, slowAttempt+time.Millisecond)
		time.Sleep(time.Second)
		r.net.Delay(address, 0)
		time.Sleep(1800 * time.Millisecond)
		r.restart("new")
		r.send("event", &Receipt{})
		r.send("reply", &Receipt{isReply: true})
		r.wantWait(natsGoWait)
	})
}

func TestWaitWithAReplyCoversTheNextAttemptOfNatsGo(t *testing.T) {
	const ms = time.Millisecond
	for _, tc := range []struct {
		absence
		want time.Duration
	}{
		{absence{length: 1000 * ms}, 1350 * ms},
		{absence{length: 1000 * ms, hasTLS: true}, 2250 * ms},
		{absence{length: 1900 * ms}, RestartWait},
		{absence{length: 2050 * ms}, natsGoWait}, // the first attempt may have failed already
		{absence{length: 3000 * ms}, 1450 * ms},
		{absence{length: time.Minute}, natsGoWait},
		{absence{length: 1900 * ms, shortLived: 1}, natsGoWait},
		{absence{length: 1900 * ms, isOutOfStep: true}, natsGoWait},
	} {
		tc.wasServerAway, tc.wasRestarted = true, true
		if got := tc.replyWait(); got != tc.want {
			t.Errorf("%+v: the wait is %v, want %v", tc.absence, got, tc.want)
		}
	}
}

func TestWaitIsNotShortenedWithoutNeed(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		r.stop()
		r.publish("1")
		ctx, cancel := context.WithTimeout(r.t.Context(), RestartWait)
		r.send("?", &Receipt{Request: ctx})
		cancel()
		r.restart("new")
		ctx, cancel = context.WithTimeout(r.t.Context(), time.Second) // as in Close
		defer cancel()
		r.client.SendLast(ctx)
		r.wantWait(RestartWait)
	})
}

func TestServerThatKeepsCrashingGetsMessages(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		const life = RestartWait / 2
		r.stop()
		r.publish("1")
		for i := range int(maxFutileWaits/life) + 1 {
			r.restart(strconv.Itoa(i))
			time.Sleep(life)
			r.stop()
		}
		if queued := r.client.Status().Queued; queued.Messages != 0 {
			t.Errorf("%v still queued", queued)
		}
	})
}

func TestWaitNeedsTheSamePlace(t *testing.T) {
	at := func(name, ip, id string) *conn {
		c := &conn{server: server{address: name}, info: &newPeer(t, nil).info}
		c.login.address = ip
		c.login.serverID.ID = id
		return c
	}
	cl := &Client{sender: new(sender), dialer: new(dialer)}
	old := at("nats:4222", "192.0.2.1:4222", "old")
	for next, want := range map[*conn]bool{
		at("nats:4222", "192.0.2.2:4222", "new"):  true,
		at("alias:4222", "192.0.2.1:4222", "new"): true,
		at("other:4222", "192.0.2.2:4222", "new"): false,
	} {
		if got := cl.describeAbsence(origin{old: old}, next, time.Time{}).subscribersWait() > 0; got != want {
			t.Errorf("%s at %s: waits: %v", next.server.address, next.login.address, got)
		}
	}
}

func TestOnlyMessagesWaitAfterRestart(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		r.stop()
		r.publish("1")
		r.restart("new")
		if _, err := r.client.Subscribe("x", "", nil); err != nil {
			t.Fatal(err)
		}
		if told := r.peer.conn(1).told(); !slices.Equal(told, []string{"CONNECT", "SUB x 1"}) {
			t.Errorf("during the wait, the server got %q", told)
		}
		time.Sleep(10 * time.Second)
		r.wantKinds("the wait causes no doubt", "connected, lost, resumed")
	})
}

func TestSecondRestartDuringTheWaitLosesNothing(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		r.stop()
		r.publish("1", "2")
		r.restart("second")
		time.Sleep(RestartWait / 2)
		r.publish("3")
		r.stop()
		r.restart("third")
		r.flush()
		if waited := r.sinceResumed(); waited < RestartWait {
			t.Errorf("the second wait took %v", waited)
		}
		if got, _ := r.peer.conn(2).payloads(); !slices.Equal(got, []string{"1", "2", "3"}) {
			t.Errorf("the third process got %q", got)
		}
		if unconfirmed := r.client.Stats().Unconfirmed; unconfirmed.Messages != 0 {
			t.Errorf("%v unconfirmed", unconfirmed)
		}
	})
}

func TestCloseDuringTheWaitReportsTheMessages(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		r.stop()
		r.publish("1", "2")
		r.restart("new")
		left, ok := errors.AsType[*connection.UnsentError](r.client.Close())
		if !ok || left.Queued.Messages != 2 {
			t.Errorf("Close returned %v, want 2 unsent messages", left)
		}
	})
}

// Each subscriber returns within the wait, however the server has ended, and whenever it is back. The round trip of 40 ms
// stands for a distant server, or for a login with TLS.
func TestSubscribersReturnWithinTheWait(t *testing.T) {
	testenv.NeedAll(t)
	ends := map[string]func(r *rig){
		"kill":  func(r *rig) { r.peer.stop() },
		"crash": func(r *rig) { r.net.Vanish(address) },
	}
	for name, end := range ends {
		for _, away := range []time.Duration{300 * time.Millisecond, 1900 * time.Millisecond, 5 * time.Second, 20 * time.Second} {
			t.Run(name+"/"+away.String(), func(t *testing.T) {
				bubble(t, Config{}, func(r *rig) {
					r.net.Delay(address, 20*time.Millisecond)
					var subscribers [20]*Client
					for i := range subscribers {
						subscribers[i] = r.addSubscriber()
						defer subscribers[i].Close()
					}
					end(r)
					time.Sleep(away)
					r.peer.info.ServerID = "new"
					r.peer.start()
					r.publish("1") // the new host answers it with a reset, so the publisher can be the first to notice
					for r.client.Stats().Connections < 2 {
						time.Sleep(time.Millisecond)
					}
					time.Sleep(RestartWait - time.Millisecond)
					for i, cl := range subscribers {
						if cl.Stats().Connections < 2 {
							t.Errorf("subscriber %d is not back", i)
						}
					}
				})
			})
		}
	}
}

// addSubscriber connects another client, with a subscription.
func (r *rig) addSubscriber() *Client {
	r.t.Helper()
	cl, err := Connect(context.Background(), address, Config{Dial: r.net.DialContext})
	if err != nil {
		r.t.Fatal(err)
	}
	if _, err := cl.Subscribe("s", "", nil); err != nil {
		r.t.Fatal(err)
	}
	if err := cl.Barrier(r.t.Context()); err != nil {
		r.t.Fatal(err)
	}
	return cl
}
