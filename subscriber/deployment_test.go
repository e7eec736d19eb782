//go:build slow

package subscriber_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
)

// deployment is one nats-server or a cluster. Its publisher uses the first server.
type deployment struct {
	streaming
	servers []*server.Server
	options []server.Options
	tls     *tls.Config // of the clients
}

// deploy starts n servers with JetStream. change gets the options of each one, and may be nil.
func deploy(t *testing.T, n int, clientTLS *tls.Config, change func(*server.Options)) *deployment {
	t.Helper()
	d := &deployment{options: make([]server.Options, n), tls: clientTLS}
	for i := range d.options {
		d.options[i] = server.Options{Port: testenv.Port(t), JetStream: true, StoreDir: t.TempDir()}
		if change != nil {
			change(&d.options[i])
		}
	}
	if n == 1 {
		d.servers = append(d.servers, natsserver.Start(t, d.options[0]))
	} else {
		d.servers = natsserver.StartCluster(t, d.options...)
	}
	d.connect(t)
	return d
}

func (d *deployment) connect(t *testing.T) {
	t.Helper()
	if len(d.servers) > 1 {
		natsserver.AwaitLeader(t, d.servers)
	}
	d.url = urlOf(d.servers[0])
	d.pub = connectPublisher(t, d.url, publisher.Config{TLS: d.tls})
}

// restartAll stops all servers, calls meanwhile with the directory of each, and starts them again.
func (d *deployment) restartAll(t *testing.T, meanwhile func(dir string)) {
	t.Helper()
	d.pub.Close()
	for _, s := range d.servers {
		natsserver.Stop(s)
	}
	for _, o := range d.options {
		meanwhile(o.StoreDir)
	}
	for i, o := range d.options {
		d.servers[i] = natsserver.Start(t, o)
	}
	d.connect(t)
}

// storeOnce is like store, but it outlasts an election.
func (d *deployment) storeOnce(t *testing.T, subject string, from, to int) {
	t.Helper()
	for n := from; n < to; n++ {
		testenv.MustGet[publisher.Stored](t)(d.pub.Store(within(t), subject, []byte(strconv.Itoa(n))))
	}
}

// consumerState is a part of the answer to CONSUMER.INFO.
type consumerState struct {
	Name     string `json:"name"`
	Pending  int    `json:"num_pending"`
	Unacked  int    `json:"num_ack_pending"`
	Requests int    `json:"num_waiting"`
}

func (c consumerState) isFinished() bool { return c.Pending == 0 && c.Unacked == 0 }
func (c consumerState) isAsked() bool    { return c.Requests > 0 }

// awaitConsumer waits for a state of a consumer of the stream S.
func (d *deployment) awaitConsumer(t *testing.T, name string, holds func(consumerState) bool) {
	t.Helper()
	testenv.Eventually(t, "the state of consumer "+name, func() bool {
		var c consumerState
		return d.tryAPI(t, "CONSUMER.INFO.S."+name, &c) && c.Name == name && holds(c)
	})
}

// awaitMessages waits until the stream S has at least n messages.
func (d *deployment) awaitMessages(t *testing.T, n int) {
	t.Helper()
	testenv.Eventually(t, fmt.Sprint(n, " messages in the stream"), func() bool {
		var s struct{ State struct{ Messages int } }
		return d.tryAPI(t, "STREAM.INFO.S", &s) && s.State.Messages >= n
	})
}

// tryAPI reports whether an answer has arrived within a second. A cluster drops requests in an election.
func (d *deployment) tryAPI(t *testing.T, to string, answer any) bool {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	reply, err := d.pub.Request(ctx, "$JS.API."+to, nil)
	return err == nil && json.Unmarshal(reply.Data, answer) == nil
}

// addLogins adds the users owner, which is the default, and two narrow ones. The user noget may not request stored
// messages. The user own also may not use other consumers than the named ones.
func addLogins(o *server.Options, ownConsumers ...string) {
	var noGet, own server.SubjectPermission
	own.Allow = []string{"$JS.ACK.>"}
	for _, api := range []string{"$JS.API.", "$JS.hub.API."} {
		noGet.Deny = append(noGet.Deny, api+"STREAM.MSG.>")
		own.Allow = append(own.Allow, api+"STREAM.NAMES", api+"STREAM.INFO.*")
		for _, name := range ownConsumers {
			own.Allow = append(own.Allow, api+"CONSUMER.*.*."+name, api+"CONSUMER.CREATE.*."+name+".>", api+"CONSUMER.MSG.NEXT.*."+name)
		}
	}
	o.NoAuthUser = "owner"
	o.Users = []*server.User{
		{Username: "owner", Password: "x"},
		{Username: "noget", Password: "x", Permissions: &server.Permissions{Publish: &noGet}},
		{Username: "own", Password: "x", Permissions: &server.Permissions{Publish: &own}},
	}
}

// loginAt returns the URL of a server for a user of addLogins.
func loginAt(s *server.Server, user string) string {
	return fmt.Sprintf("nats://%s:x@127.0.0.1:%d", user, portOf(s))
}

// balancer leads all connections to one server, whatever address a client dials.
type balancer struct {
	severed
	port atomic.Int64
}

func (b *balancer) dial(ctx context.Context, network, _ string) (net.Conn, error) {
	return b.severed.dial(ctx, network, fmt.Sprint("127.0.0.1:", b.port.Load()))
}

// moveTo closes the connections, and leads the next ones to s.
func (b *balancer) moveTo(s *server.Server) {
	b.port.Store(int64(portOf(s)))
	b.cut()
}

// numbersIn returns the numbers from from to to-1.
func numbersIn(from, to int) (numbers []int) {
	for n := from; n < to; n++ {
		numbers = append(numbers, n)
	}
	return numbers
}

// wantEachOnce waits for the last of these ascending numbers, and then wants each once, and no others.
func (r *numberReader) wantEachOnce(t *testing.T, name string, want []int) {
	t.Helper()
	testenv.Poll(func() bool {
		got := r.numbers()
		return len(got) >= len(want) && slices.Contains(got, want[len(want)-1])
	})
	if got := r.numbers(); !slices.Equal(slices.Sorted(slices.Values(got)), want) {
		t.Errorf("%s got %v, want %v\n%v", name, got, want, &r.events)
	}
}
