//go:build slow

package statuspage_test

// This file tests what the page says about the readers of streams, with JWTs, and at a leaf node.

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
	"github.com/nats-io/nkeys"

	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testkit/pki"
)

// A bucket is created again while a program watches it. Another program pulls from a stream.
func testWhoReads(s *system) {
	s.start(settings{})
	shop, ctx := s.streams(), s.t.Context()
	fill := func(keys ...string) {
		bucket := testenv.MustGet[jetstream.KeyValue](s.t)(shop.js.CreateKeyValue(ctx, jetstream.KeyValueConfig{Bucket: "CFG", Storage: jetstream.MemoryStorage}))
		for _, key := range keys {
			testenv.MustGet[uint64](s.t)(bucket.PutString(ctx, key, "on"))
		}
	}
	fill("a", "b", "c")
	shop.add(jetstream.StreamConfig{Name: "ORDERS", Subjects: []string{"orders.>"}}, 0)
	shop.addConsumer("ORDERS", jetstream.ConsumerConfig{Durable: "invoices"}, 0)
	bucket := testenv.MustGet[jetstream.KeyValue](s.t)(s.streamsOf("thermostat").js.KeyValue(ctx, "CFG"))
	testenv.MustGet[jetstream.KeyWatcher](s.t)(bucket.WatchAll(ctx))
	invoices := testenv.MustGet[jetstream.Consumer](s.t)(s.streamsOf("billing").js.Consumer(ctx, "ORDERS", "invoices"))
	s.t.Cleanup(testenv.MustGet[jetstream.ConsumeContext](s.t)(invoices.Consume(func(jetstream.Msg) {})).Stop)

	p := s.open()
	p.awaitNoFault()
	searches := map[string]string{"KV_CFG": "thermostat", "$KV.CFG.a": "thermostat"}
	if s.kind == vigilBroker {
		searches["invoices"], searches["orders.new"] = "billing", "billing"
		p.awaitText("#streamRows", "invoices: 0 waiting · read by billing")
	} else {
		p.awaitText("#streamRows", "invoices: 0 waiting · the server does not name its reader")
	}
	for search, client := range searches {
		p.expect(fmt.Sprintf("location.hash = encodeURIComponent(%q)", search))
		p.awaitText("#asked", regexp.QuoteMeta(search)+"$")
		p.awaitText("#rows .name", "^"+client+"$")
		p.awaitText("#rows .subject", `^reads stream \S+ \(consumer \w+\)$`)
		p.expect(`!answer.innerText.includes("no subscribers")`)
	}
	p.expect(`(location.hash = "", true)`)

	testenv.Must(s.t, shop.js.DeleteKeyValue(ctx, "CFG"))
	fill()
	p.awaitFault(`is ahead of its stream.*\(read by thermostat\)`)
	p.picture("readers")
	p.expectFit(smallWindow)
	p.expect(`[...streamRows.querySelectorAll(".number")].every((cell) => /Messages|Size/.test(getComputedStyle(cell, "::before").content))`)
	p.expectShortHeadline()
	p.pictureOf("#stored", "readers-phone")

	p.resize(wideWindow)
	time.Sleep(1100 * time.Millisecond) // the doctor allows the clocks of a cluster to differ by a second
	fill("w", "x", "y", "z")
	p.awaitFault(`has skipped the messages before sequence 4 \(read by thermostat\)`)
}

func (p *tab) expectShortHeadline() {
	p.t.Helper()
	p.expect(`summary.offsetHeight <= 2 * parseFloat(getComputedStyle(summary).lineHeight) + 1`)
}

// An ordinary user of a nats-server without accounts sees no closed connections.
func testStuckSubscriberVanishes(s *system) {
	n := natsserver.Start(s.t, server.Options{WriteDeadline: time.Hour})
	s.url = n.ClientURL()
	s.startDoctor("--server", s.url)
	s.connectFrozen("siren", "alerts")
	sensor := s.connect("sensor")
	for range 30 {
		testenv.Must(s.t, sensor.Publish("alerts", make([]byte, 500_000)))
	}
	p := s.open()
	p.awaitFault("siren has read nothing")
	for _, c := range testenv.MustGet[*server.Connz](s.t)(n.Connz(nil)).Conns {
		if c.Name == "siren" {
			testenv.Must(s.t, n.DisconnectClientByID(c.Cid))
		}
	}
	p.awaitFault("Warning: siren disconnected .* this login cannot see why it left", "Unknown: the page cannot see all closed connections")
	s.connect("siren", "alerts")
	p.awaitNoFault()
}

// The leaf node has no JetStream, and a logger there gets all requests of the doctor.
func testLeafNodeWithALogger(s *system) {
	link := testenv.Port(s.t)
	natsserver.Start(s.t, *s.optionsFrom(fmt.Sprintf(`server_name: hub, jetstream {store_dir: %q}, leafnodes {listen: "127.0.0.1:%d"}`, s.t.TempDir(), link)))
	leaf := natsserver.Start(s.t, *s.optionsFrom(fmt.Sprintf(`server_name: edge, leafnodes {remotes: [{url: "nats://127.0.0.1:%d"}]}`, link)))
	s.url = leaf.ClientURL()
	s.connect("billing", "orders.new")
	s.connect("logger", ">")
	s.startDoctorWithDefaults("--server", s.url)
	p := s.open()
	p.awaitText("#members", "edge", "hub")
	p.awaitNoFault()
	p.do(chromedp.Click("#search"))
	p.search("orders.new")
	p.awaitText("#receivers", "billing")
	p.await(`verdict.className === "ok"`)
}

func (s *system) writeFile(name, text string) string {
	s.t.Helper()
	file := filepath.Join(s.t.TempDir(), name)
	testenv.Must(s.t, os.WriteFile(file, []byte(text), 0o600))
	return file
}

func (s *system) optionsFrom(config string) *server.Options {
	s.t.Helper()
	return testenv.MustGet[*server.Options](s.t)(server.ProcessConfigFile(s.writeFile("nats.conf", "listen: \"127.0.0.1:-1\"\n"+config)))
}

// A subscriber's login expires, and it returns with a new key.
func testJWTsAndTLS(s *system) {
	t, authority := s.t, pki.New(s.t)
	newKey := func(kind nkeys.PrefixByte) (nkeys.KeyPair, string) {
		pair := testenv.MustGet[nkeys.KeyPair](t)(nkeys.CreatePair(kind))
		return pair, testenv.MustGet[string](t)(pair.PublicKey())
	}
	operator, operatorID := newKey(nkeys.PrefixByteOperator)
	account, accountID := newKey(nkeys.PrefixByteAccount)
	accountClaims := jwt.NewAccountClaims(accountID)
	accountClaims.Name = "BILLING"
	certFile, keyFile := authority.Write(authority.Issue("127.0.0.1"))
	port, monitor := testenv.Port(t), fmt.Sprint("127.0.0.1:", testenv.Port(t))
	config := s.writeFile("nats.conf", fmt.Sprintf(`
		listen: "127.0.0.1:%d", http: %q
		tls {cert_file: %q, key_file: %q, timeout: 60}
		authorization {timeout: 60}
		operator: %s
		resolver: MEMORY
		resolver_preload: {%s: %s}`, port, monitor, certFile, keyFile,
		testenv.MustGet[string](t)(jwt.NewOperatorClaims(operatorID).Encode(operator)), accountID, testenv.MustGet[string](t)(accountClaims.Encode(operator))))
	if s.kind == vigilBroker {
		broker := exec.CommandContext(t.Context(), commands.Path(t, "vigil"), "broker", "-c", config)
		testenv.Must(t, broker.Start())
		t.Cleanup(func() { _ = broker.Wait() }) // an error, because the end of the test kills it
		s.page = "http://" + monitor
	} else {
		natsserver.Start(t, *testenv.MustGet[*server.Options](t)(server.ProcessConfigFile(config)))
		s.startDoctor("--monitor", monitor)
	}
	subscribe := func(lifetime time.Duration) {
		user, userID := newKey(nkeys.PrefixByteUser)
		login := nats.UserJWT(func() (string, error) {
			claims := jwt.NewUserClaims(userID)
			claims.Expires = time.Now().Add(lifetime).Unix()
			return claims.Encode(account)
		}, user.Sign)
		testenv.Eventually(t, "a subscription before the login expires", func() bool {
			nc, err := natsclient.Connect(fmt.Sprint("tls://127.0.0.1:", port), nats.Name("invoices"), login, nats.Secure(authority.Client()), nats.NoReconnect())
			if err != nil {
				return false
			}
			t.Cleanup(nc.Close)
			_, err = nc.SubscribeSync("orders.new")
			return errors.Join(err, nc.FlushTimeout(testenv.Patience)) == nil
		})
	}
	subscribe(3 * time.Second)
	p := s.open()
	p.awaitFault(`invoices disconnected .* its login expired\s*→ renew its credentials`)
	report := s.diagnose("orders.new", "--monitor", monitor, "--account", "BILLING")()
	if text := report.Text(); !strings.Contains(text, "no subscribers to orders.new in account BILLING") || strings.Contains(text, "start the program") {
		t.Errorf("the report is:\n%s", text)
	}
	if overall := s.diagnose("", "--monitor", monitor)(); len(overall.Findings) != 1 || !strings.Contains(overall.Findings[0].Text, "its login expired") {
		t.Errorf("the report without a subject is:\n%s", overall.Text())
	}

	subscribe(time.Hour)
	p.awaitNoFault()
	p.do(chromedp.Click("#search"))
	p.search("billing")
	p.awaitText("#found", "^1 of 1")
	p.awaitText("#rows", " · BILLING")
	p.expect(fmt.Sprintf("!all.innerText.includes(%q)", accountID[:20]))
	p.picture("jwt")
}

// The manual has this picture.
func testPictureForTheManual(s *system) {
	s.start(settings{pingInterval: time.Second, pingMax: 2})
	s.connectFrozen("warehouse", "stock.>")
	s.connect("prices", "quotes.*")
	shop := s.streams()
	shop.add(jetstream.StreamConfig{Name: "ORDERS"}, 40)
	shop.addConsumer("ORDERS", jetstream.ConsumerConfig{Durable: "invoices", MaxAckPending: 5, AckWait: time.Second}, 0)
	invoices := testenv.MustGet[jetstream.Consumer](s.t)(s.streamsOf("billing").js.Consumer(s.t.Context(), "ORDERS", "invoices"))
	s.t.Cleanup(testenv.MustGet[jetstream.ConsumeContext](s.t)(invoices.Consume(func(jetstream.Msg) {})).Stop)
	p := s.open()
	p.awaitFault("warehouse"+isLost+"stale", `consumer invoices of stream ORDERS delivers nothing .*\(read by billing\)`)
	if *pictures != "" {
		p.awaitText("#charts", `last \d+ s`)
	}
	p.picture("manual")
}
