package doctorcmd

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/internal/programs/doctor"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsserver"
	"vigil/internal/testsupport/testenv/pki"
)

// expectOfPair checks the first report for which both servers have listed their clients in time.
func expectOfPair(t *testing.T, next func() doctor.Report, status doctor.Level, want string) (r doctor.Report) {
	t.Helper()
	testenv.Eventually(t, "both servers answer", func() bool { r = next(); return strings.Contains(r.Text(), "2 servers answered") })
	if r.Status != status || !strings.Contains(r.Text(), want) || len(r.Subscribers) != 1 {
		t.Errorf("want status %d, one subscriber and %q in:\n%s", status, want, r.Text())
	}
	return r
}

// The doctor and the subscriber use n2. The password is in the URL, and has a comma.
func TestDoctorTracesAtPeers(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.11", "a trace")
	ca := pki.New(t)
	withTLS := func(name string) string {
		cert, key := ca.Write(ca.Issue(name))
		return fmt.Sprintf("tls {cert_file: %q, key_file: %q, timeout: 60}", cert, key)
	}
	silent := newCable(t, startServer(t, "n3", "").Addr().String())
	silent.isSilent.Store(true)
	for name, tc := range map[string]struct {
		n1, n2 string
		logins int // at n1
	}{
		"plain":             {logins: 1},
		"TLS":               {n1: withTLS("localhost"), n2: withTLS("localhost"), logins: 1},
		"plain after TLS":   {n2: withTLS("localhost")},
		"other certificate": {n1: withTLS("127.0.0.1"), n2: withTLS("localhost")},
		"full":              {n1: "max_connections: 1"},
		"silent":            {n1: fmt.Sprintf("client_advertise: %q", silent.Addr())},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			if name == "silent" {
				testenv.NeedAll(t) // the doctor waits for n1
			}
			const block = "\ncluster {name: c, listen: \"127.0.0.1:-1\", pool_size: -1, routes: [%s]}"
			users := accounts(`{user: doc, password: "a,b"}`, "")
			n1 := startServer(t, "n1", tc.n1+fmt.Sprintf(block, "")+users)
			n2 := startServer(t, "n2", tc.n2+fmt.Sprintf(block, fmt.Sprintf(`"nats://%s"`, n1.ClusterAddr()))+users)
			flags := fmt.Sprintf(" --within relaxed -s doc:a%%2Cb@localhost:%d", n2.Addr().(*net.TCPAddr).Port)
			var options []nats.Option
			if tc.n2 != "" {
				config := ca.Client()
				config.ServerName = "localhost"
				flags, options = flags+" --tlsca "+ca.WriteCA(), append(options, nats.Secure(config))
			}
			if name == "full" {
				login(t, n1, "app")
			}
			subscribe(t, login(t, n2, "app", options...), "jobs")
			account, err := n1.LookupAccount("APP")
			testenv.Must(t, err)
			testenv.Eventually(t, "n1 has the subscription", func() bool { return account.SubscriptionInterest("jobs") })

			next := watch(t, "jobs", flags)
			for range 2 {
				r := expectOfPair(t, next, ok, "")
				if isUnseen := strings.Contains(r.Text(), "published at n1: "); isUnseen != (tc.logins == 0) || len(r.Findings) > 0 {
					t.Errorf("want no finding, and n1 as not seen only without a login:\n%s", r.Text())
				}
			}
			list, err := n1.Connz(&server.ConnzOptions{State: server.ConnAll})
			testenv.Must(t, err)
			logins, attempts := 0, 0
			for _, c := range list.Conns {
				if c.Name == doctor.Name {
					logins++
				} else if c.Stop != nil {
					attempts++
				}
			}
			if logins != tc.logins || attempts > 1 {
				t.Errorf("n1 has %d logins and %d failed attempts, want %d and at most 1", logins, attempts, tc.logins)
			}
		})
	}
}
