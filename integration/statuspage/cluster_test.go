//go:build slow

package statuspage_test

import (
	"context"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// The host of one of three servers loses its network. The others keep their routes to it, and the doctor has an ordinary login.
func testServerCutOff(s *system) {
	servers := cluster.Start(s.t, cluster.Config{NoLocal: true, Settings: func(i int, n *cluster.Server) string {
		return fmt.Sprintf(`
			server_name: n%d
			jetstream { store_dir: %q }
			accounts { APP { jetstream: enabled, users: [{user: ann, password: ann}] } }`, i+1, n.StoreDir())
	}})
	nc := testenv.MustGet[*nats.Conn](s.t)(natsclient.Connect(servers[0].URL(), nats.Name("shop"), nats.UserInfo("ann", "ann")))
	s.t.Cleanup(nc.Close)
	js := testenv.MustGet[jetstream.JetStream](s.t)(jetstream.New(nc))
	testenv.Eventually(s.t, "the stream", func() bool {
		ctx, cancel := context.WithTimeout(s.t.Context(), time.Second) // a request gets no answer until the servers have a leader
		defer cancel()
		_, err := js.CreateStream(ctx, jetstream.StreamConfig{Name: "ORDERS", Replicas: cluster.Size, Storage: jetstream.MemoryStorage})
		return err == nil
	})
	s.startDoctorWithDefaults("--server", servers[0].URL(), "--user", "ann", "--password", "ann")
	p := s.open()
	awaitGreen := func() {
		p.awaitText("#members", "n1", "n2", "n3")
		p.awaitText("#streamRows", "ORDERS")
		p.awaitNoFault()
		p.expect(`!members.innerText.includes("does not answer")`)
	}
	awaitGreen()

	testenv.Must(s.t, servers[2].Site.Cut(fault.Both))
	p.awaitText("h1", `\bn3\b`)
	p.await(hasFault)
	p.awaitText("#members", `n3\s+\S+ does not answer`)
	p.picture("server-cut-off")
	p.expectFit(smallWindow)
	p.expectShortHeadline()
	p.picture("server-cut-off-phone")

	testenv.Must(s.t, servers[2].Site.Mend())
	awaitGreen()
}
