//go:build slow

package doctorcmd

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"vigil/internal/doctor"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// These remedies correct no fault. The tests follow them, and want the answer that the doctor lacked.

func TestRemedyForAProxyThatBlocksARequest(t *testing.T) {
	t.Parallel()
	s := startServer(t, "n1", accounts("", ""))
	subscribe(t, login(t, s, "app"), "jobs")
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: s.MonitorAddr().String()})
	for _, status := range []int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound} {
		t.Run(http.StatusText(status), func(t *testing.T) {
			var isAllowed atomic.Bool
			proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/routez" && !isAllowed.Load() {
					w.WriteHeader(status)
					return
				}
				forward.ServeHTTP(w, r)
			}))
			defer proxy.Close()
			expect(t, "jobs", " --monitor "+proxy.URL, unknown, "check that no proxy or permission blocks this request")
			isAllowed.Store(true)
			awaitCure(t, "jobs", " --monitor "+proxy.URL)
		})
	}
}

// The proxy of one server needs a login for each request.
func TestRemedyForAProxyWithALogin(t *testing.T) {
	t.Parallel()
	n1, n2 := startPair(t, "", "")
	subscribe(t, login(t, n2, "app"), "jobs")
	forward := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n2.MonitorAddr().String()})
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := r.BasicAuth(); password != "right" {
			w.WriteHeader(http.StatusUnauthorized)
			return
		}
		forward.ServeHTTP(w, r)
	}))
	defer proxy.Close()
	flags := func(login string) string { return monitor(n1) + " --monitor " + login + proxy.Listener.Addr().String() }
	for _, login := range []string{"", "me:secret@", "secret@"} {
		r := watch(t, "jobs", flags(login))()
		if text := r.Text(); !strings.Contains(text, "USER:PASSWORD@HOST") || strings.Contains(text, "--timeout") || strings.Contains(text, "secret") {
			t.Errorf("with the login %q, want only the remedy for a proxy, and no secret:\n%s", login, text)
		}
	}
	awaitCure(t, "jobs", flags("me:right@"))
}

// A server does not report that this import swaps two tokens.
func TestRemedyForAnImportWithAnUnknownResult(t *testing.T) {
	t.Parallel()
	s := startServer(t, "n1", accounts("", `exports: [{stream: "in.*.*"}]}
		OTHER {users: [{user: other, password: p}], imports: [{stream: {account: APP, subject: "in.*.*"}, to: "out.$2.$1"}]`))
	received := subscribe(t, login(t, s, "other"), "out.b.a")
	expect(t, "in.a.b", monitor(s)+" --account APP", unknown, "perhaps as out.a.b")
	expect(t, "in.a.b", monitor(s)+" --account APP", unknown, "with the new subject and its --account")
	expect(t, "out.b.a", monitor(s)+" --account OTHER", ok, "there is a subscriber")
	expect(t, "out.a.b", monitor(s)+" --account OTHER", critical, "there are no subscribers")
	awaitMessage(t, s, "in.a.b", received)
}

// A report for the new subject would apply the importer's mapping, which the server skips.
func TestRemedyForAnImportBesideAMapping(t *testing.T) {
	t.Parallel()
	s := startServer(t, "n1", accounts("", `exports: [{stream: "in.*.*"}]}
		OTHER {users: [{user: other, password: p}], mappings: {"out.*.*": "new.$1.$2"}
		imports: [{stream: {account: APP, subject: "in.*.*"}, to: "out.$2.$1"}]`))
	expect(t, "in.a.b", monitor(s)+" --account APP", unknown, "its mappings do not apply to imported messages")
	awaitMessage(t, s, "in.a.b", subscribe(t, login(t, s, "other"), "out.b.a"))
}

func TestWatchShowsTheMessagesOfAnUnknownMapping(t *testing.T) {
	t.Parallel()
	s := startServer(t, "n1", accounts("", `mappings: {"cut.*": "cut.{{split(1,-)}}"}`))
	received := subscribe(t, login(t, s, "app"), "cut.a.b")
	next := watch(t, "cut.*", monitor(s)+" --account APP")
	if r := next(); !strings.Contains(r.Text(), "MESSAGES shows whether") || r.Subscribers[0].Messages != 0 {
		t.Fatalf("want the remedy, and no message:\n%s", r.Text())
	}
	awaitMessage(t, s, "cut.a-b", received)
	if r := next(); r.Subscribers[0].Messages == 0 {
		t.Errorf("want a message:\n%s", r.Text())
	}
}

func TestWatchShowsThatARouteIsOnlySlow(t *testing.T) {
	t.Parallel()
	n1, n2, route := startPairWithCable(t, "")
	near, far := login(t, n1, "app"), login(t, n2, "app")
	subscribe(t, far, "jobs")
	awaitInterest(t, n1, n2, far)
	route.RateDown.Store(4000) // the message would need longer than any wait of this test
	testenv.Must(t, near.Publish("jobs", make([]byte, 1<<19)))
	testenv.Must(t, near.FlushTimeout(testenv.Patience))
	src := connectDoctor(t, "jobs", monitor(n1, n2))
	var next func() doctor.Report
	testenv.Eventually(t, "the remedy", func() bool {
		next = watchSources(t, src) // an earlier message may have arrived after the first snapshot
		return testenv.PollFor(2*time.Second, func() bool {
			r := next()
			return r.Status == unknown && strings.Contains(r.Text(), "--watch shows whether the route is only slow")
		})
	})
	route.RateDown.Store(0)
	testenv.Eventually(t, "OK, when the message has arrived", func() bool { return next().Status == ok })
}

// More URLs would not help the page, because it sends no traces.
func TestRemedyOfThePageForAMissingTrace(t *testing.T) {
	t.Parallel()
	natsserver.Need(t, "2.11", "a trace")
	n1, n2 := startPair(t, "", "")
	far := login(t, n2, "app")
	subscribe(t, far, "jobs")
	awaitInterest(t, n1, n2, far)
	const gap = "stop messages published at n1"
	page := connectDoctor(t, "", as("app", n1))
	testenv.Eventually(t, "the page advises the command", func() bool {
		snapshot := testenv.MustGet[*doctor.Snapshot](t)(page.takeSnapshot(t.Context()))
		text := doctor.NewSearchResult("jobs", snapshot.CopyForSearches(), nil).Text()
		return strings.Contains(text, gap+" (no trace: the page traces none); run vigil doctor SUBJECT")
	})
	awaitReport(t, "jobs", as("app", n1), "OK without that gap", func(r doctor.Report) bool {
		return r.Status == ok && !strings.Contains(r.Text(), gap)
	})
}
