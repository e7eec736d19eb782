//go:build slow

package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/internal/doctor"
	"vigil/internal/testenv"
	"vigil/internal/testenv/cable"
	"vigil/internal/testenv/natsserver"
)

// damage is what happens to the answers to one request.
type damage string

const (
	withheld damage = "withheld"
	refused  damage = "refused"
	failed   damage = "answered with an error"
	cutShort damage = "cut short"
)

// tamperer passes on all requests of the doctor, over NATS and HTTP. It lists those that get an answer, and damages one.
type tamperer struct {
	ask       doctor.Ask
	transport http.RoundTripper

	mu       sync.Mutex
	answered []string
	target   string
	damage   damage
}

func tamperWith(src *sources) *tamperer {
	t := &tamperer{ask: src.watchedAsk, transport: src.http.Transport}
	src.watchedAsk, src.http = t.askOverNATS, &http.Client{Transport: t}
	return t
}

// pass returns the damage for an answered request, or "".
func (t *tamperer) pass(request string) damage {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !slices.Contains(t.answered, request) {
		t.answered = append(t.answered, request)
	}
	if request != t.target {
		return ""
	}
	return t.damage
}

// aimAt sets the request to damage, and forgets the earlier ones.
func (t *tamperer) aimAt(request string, d damage) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.target, t.damage, t.answered = request, d, nil
}

func (t *tamperer) hasSeen(request string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Contains(t.answered, request)
}

func (t *tamperer) askOverNATS(ctx context.Context, m doctor.Message) ([][]byte, error) {
	replies, err := t.ask(ctx, m)
	if len(replies) == 0 {
		return nil, err
	}
	switch t.pass(m.Subject + " " + m.Data) {
	case withheld:
		return nil, errors.New("no answer within 5s")
	case refused:
		return nil, errors.New("Permissions Violation")
	case failed:
		return [][]byte{[]byte(`{"server":{"id":"x"},"error":{"code":503,"description":"not now"}}`)}, nil
	case cutShort: // only that of one server
		replies[0] = replies[0][:len(replies[0])/2]
	}
	return replies, err
}

func (t *tamperer) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := t.transport.RoundTrip(r)
	if err != nil {
		return nil, err
	}
	switch t.pass(r.URL.String()) {
	case withheld:
		response.Body.Close()
		return nil, context.DeadlineExceeded
	case refused:
		response.StatusCode, response.Status = http.StatusNotFound, "404 Not Found"
	case failed:
		response.StatusCode, response.Status = http.StatusServiceUnavailable, "503 Service Unavailable"
	case cutShort:
		response.Body = struct {
			io.Reader
			io.Closer
		}{io.LimitReader(response.Body, 20), response.Body}
	}
	return response, nil
}

// streamCluster is three servers with JetStream. The account APP has a subscriber to "orders", and a stream for it.
type streamCluster struct {
	servers []*server.Server
	options []server.Options
	js      nats.JetStreamContext
}

func startStreamCluster(t *testing.T) *streamCluster {
	t.Helper()
	c := new(streamCluster)
	for _, name := range []string{"n1", "n2", "n3"} {
		c.options = append(c.options, *serverOptions(t, name, fmt.Sprintf("jetstream {store_dir: %q}", t.TempDir())+accounts("", "jetstream: enabled")))
	}
	c.servers = natsserver.StartCluster(t, c.options...)
	natsserver.AwaitLeader(t, c.servers)
	nc := login(t, c.servers[0], "app")
	subscribe(t, nc, "orders")
	c.js = testenv.MustGet[nats.JetStreamContext](t)(nc.JetStream(nats.MaxWait(testenv.Patience)))
	testenv.MustGet[*nats.StreamInfo](t)(c.js.AddStream(&nats.StreamConfig{Name: "orders", Replicas: 3}))
	testenv.MustGet[*nats.ConsumerInfo](t)(c.js.AddConsumer("orders", &nats.ConsumerConfig{Durable: "billing", AckPolicy: nats.AckExplicitPolicy}))
	return c
}

// result takes a snapshot, and returns the status and the headline of the report or the page.
func result(t *testing.T, src *sources) (doctor.Level, string) {
	src.retrySilent()
	snapshot, err := src.takeSnapshot(t.Context())
	switch {
	case err != nil:
		return unknown, err.Error()
	case src.subject != "":
		r := doctor.Diagnose(src.subject, "", snapshot, nil)
		return r.Status, r.Summary
	}
	o := doctor.NewSurvey(snapshot, nil).Overview("", 1)
	return o.Status, o.Summary
}

func awaitOK(t *testing.T, src *sources) {
	t.Helper()
	testenv.Eventually(t, "no problem found", func() bool { status, _ := result(t, src); return status == ok })
}

// The test takes the requests from a healthy run, so it also covers new ones.
func TestNoRequestMayFail(t *testing.T) {
	t.Parallel()
	c := startStreamCluster(t)
	for name, flags := range map[string]string{
		"user":    as("app", c.servers[0]),
		"system":  as("sys", c.servers[0]),
		"monitor": as("app", c.servers[0]) + monitor(c.servers...),
	} {
		for _, subject := range []string{"", "orders"} {
			t.Run(name+","+subject, func(t *testing.T) {
				t.Parallel()
				healthy := connectDoctor(t, subject, flags)
				awaitOK(t, healthy)
				list := tamperWith(healthy)
				awaitOK(t, healthy)
				if len(list.answered) < 5 {
					t.Fatalf("only these requests were seen: %q", list.answered)
				}
				for _, request := range list.answered {
					t.Run(strings.ReplaceAll(request, "/", "_"), func(t *testing.T) {
						t.Parallel()
						src := connectDoctor(t, subject, flags)
						tamperer := tamperWith(src)
						for _, d := range []damage{withheld, refused, failed, cutShort} {
							src.previous = doctor.Snapshot{} // a vanished server must not hide a missing rule
							tamperer.aimAt(request, d)
							status, headline := result(t, src)
							// A client is in the account $G until it has logged in. So the healthy run may have had further requests.
							wasUnneeded := (strings.Contains(request, "$G") || strings.Contains(request, "%24G")) && !tamperer.hasSeen(request)
							if status == ok && !wasUnneeded {
								t.Errorf("%s: %s", d, headline)
							}
						}
					})
				}
			})
		}
	}
}

func TestOrdinaryUserMissesAServer(t *testing.T) {
	t.Parallel()
	c := startStreamCluster(t)
	flags := as("app", c.servers[0])
	page := connectDoctor(t, "", flags)
	awaitOK(t, page)
	natsserver.Stop(c.servers[2])
	// The last two have never seen n3, but the stream has a replica there.
	for _, src := range []*sources{page, connectDoctor(t, "", flags), connectDoctor(t, "orders", flags)} {
		testenv.Eventually(t, "a headline with n3", func() bool {
			status, headline := result(t, src)
			if status == ok {
				t.Fatal(headline)
			}
			return strings.Contains(headline, "n3")
		})
	}
	natsserver.Start(t, c.options[2])
	awaitOK(t, page)
}

// Nothing but its announced address shows that server.
func TestOrdinaryUserFindsAHungServer(t *testing.T) {
	t.Parallel()
	hung := cable.To(t, startServer(t, "n3", "").Addr().String())
	hung.IsSilent.Store(true)
	_, n2 := startPairWith(t, fmt.Sprintf("client_advertise: %q", hung.Addr())+accounts("", ""), accounts("", ""))
	subscribe(t, login(t, n2, "app"), "orders.new")
	for _, subject := range []string{"", "orders.*"} {
		t.Run(subject, func(t *testing.T) {
			t.Parallel()
			if status, headline := result(t, connectDoctor(t, subject, as("app", n2))); status == ok || !strings.Contains(headline, hung.Addr().String()) {
				t.Errorf("%v: %s", status, headline)
			}
		})
	}
}

// The cluster no longer announces that server, so only --server shows it.
func TestOrdinaryUserFindsAStoppedServer(t *testing.T) {
	t.Parallel()
	_, n2 := startPairWith(t, accounts("", ""), accounts("", ""))
	subscribe(t, login(t, n2, "app"), "orders.new")
	stopped := fmt.Sprint("127.0.0.1:", testenv.Port(t))
	for _, subject := range []string{"", "orders.new"} {
		t.Run(subject, func(t *testing.T) {
			t.Parallel()
			flags := strings.Replace(as("app", n2), n2.ClientURL(), n2.ClientURL()+",nats://"+stopped, 1)
			if status, headline := result(t, connectDoctor(t, subject, flags)); status == ok || !strings.Contains(headline, stopped) {
				t.Errorf("%v: %s", status, headline)
			}
		})
	}
}

// After a reload, nats-server passes only the first answer of all servers to an ordinary user.
func TestDoctorStartsAfterAReload(t *testing.T) {
	t.Parallel()
	options := []*server.Options{serverOptions(t, "n1", accounts("", "")), serverOptions(t, "n2", accounts("", ""))}
	var servers []*server.Server
	for _, o := range options {
		o.Port, o.Cluster = testenv.Port(t), server.ClusterOpts{Name: "c", Host: "127.0.0.1", Port: testenv.Port(t), PoolSize: -1}
		if len(servers) > 0 {
			o.Routes = server.RoutesFromStr("nats://" + servers[0].ClusterAddr().String())
		}
		s := testenv.MustGet[*server.Server](t)(natsserver.Run(o))
		t.Cleanup(func() { natsserver.Stop(s) })
		servers = append(servers, s)
	}
	awaitInterest(t, servers[0], servers[1], login(t, servers[1], "app"))
	awaitInterest(t, servers[1], servers[0], login(t, servers[0], "app"))
	for i, s := range servers {
		testenv.Must(t, s.ReloadOptions(options[i].Clone()))
	}
	page := connectDoctor(t, "", as("app", servers[0]))
	testenv.Eventually(t, "both servers", func() bool {
		status, headline := result(t, page)
		if status == ok && len(page.previous.Servers) != 2 {
			t.Fatal(headline)
		}
		return status == ok
	})
}
