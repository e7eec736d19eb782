package client

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"vigil/connection"
)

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

func TestWaitAfterRestart(t *testing.T) {
	type message struct{ subject, reply string }
	plain := message{subject: "orders.new"}
	request := message{subject: "price.of", reply: "_INBOX.1"}
	ack := message{subject: "$JS.ACK.ORDERS.billing.1.1.1.0.0"}
	for name, tc := range map[string]struct {
		cfg     Config
		id      string
		cluster string
		queued  []message
		want    time.Duration
	}{
		"a new process":               {id: "new", queued: []message{plain}, want: RestartWait},
		"a request and a message":     {id: "new", queued: []message{request, plain}, want: RestartWait},
		"the same process":            {id: "N", queued: []message{plain}},
		"a cluster":                   {id: "new", cluster: "east", queued: []message{plain}},
		"only requests and acks":      {id: "new", queued: []message{request, ack}},
		"nothing is queued":           {id: "new"},
		"messages have a maximum age": {id: "new", queued: []message{plain}, cfg: Config{AwayAge: time.Minute}},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, tc.cfg, func(r *rig) {
				r.stop()
				for _, m := range tc.queued {
					if err := r.client.Publish(r.t.Context(), m.subject, m.reply, nil, []byte("x")); err != nil {
						t.Fatal(err)
					}
				}
				r.peer.info.Cluster = tc.cluster
				r.restart(tc.id)
				r.flush()
				if waited := r.sinceResumed(); waited < tc.want || waited > tc.want+time.Millisecond {
					t.Errorf("the messages were confirmed after %v, want %v", waited, tc.want)
				}
				if got, _ := r.peer.conn(1).payloads(); len(got) != len(tc.queued) {
					t.Errorf("%d messages arrived, want %d", len(got), len(tc.queued))
				}
			})
		})
	}
}

func TestHasRestartedNeedsTheSamePlace(t *testing.T) {
	at := func(name, ip, id string) *conn {
		c := &conn{server: server{address: name}, info: &newPeer(t, nil).info}
		c.login.address = ip
		c.login.serverID.ID = id
		return c
	}
	old := at("nats:4222", "192.0.2.1:4222", "old")
	for next, want := range map[*conn]bool{
		at("nats:4222", "192.0.2.2:4222", "new"):  true,
		at("alias:4222", "192.0.2.1:4222", "new"): true,
		at("other:4222", "192.0.2.2:4222", "new"): false,
	} {
		if got := hasRestarted(old, next); got != want {
			t.Errorf("%s at %s: hasRestarted is %v", next.server.address, next.login.address, got)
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
