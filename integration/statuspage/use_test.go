//go:build slow

package statuspage_test

// This file tests what a user does with the page: keys, clicks and the size of the window.

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/debugger"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

// longPause is longer than the 5 s without an answer after which the page reports an outage.
const longPause = 6 * time.Second

// slowAnswer is longer than the second between two of the page's checks for an outage.
const slowAnswer = 1100 * time.Millisecond

func testPause(s *system) {
	s.start(settings{})
	p := s.openBehindProxy(slowAnswer)
	p.do(chromedp.Click("#pause"))
	p.awaitText("#when", "paused")
	shown := p.record("main")
	time.Sleep(longPause)
	s.connect("billing")
	p.do(chromedp.Click("#pause"))
	p.awaitText("#rows", "billing")
	expectNoOutage(p, shown())
}

// A laptop sleeps, or the browser stops the page's script for a while.
func testSuspendedBrowser(s *system) {
	s.start(settings{})
	p := s.openBehindProxy(slowAnswer)
	shown := p.record("main")
	call(p, debugger.Enable, debugger.EnableParams{})
	call(p, debugger.Pause, cdp.Empty{})
	time.Sleep(longPause)
	s.connect("billing")
	call(p, debugger.Disable, cdp.Empty{})
	p.awaitText("#rows", "billing")
	expectNoOutage(p, shown())
}

func expectNoOutage(p *tab, shown []string) {
	p.t.Helper()
	i := slices.IndexFunc(shown, regexp.MustCompile(`No answer|not answer`).MatchString)
	// On a busy machine, an answer can really be late.
	wasLate := eval[bool](p, `performance.getEntriesByType("resource").some((request) => request.duration > 2500)`)
	if i >= 0 && !wasLate {
		p.t.Errorf("the page reported an outage:\n%s", shown[i])
	}
}

func testServerStops(s *system) {
	s.start(settings{})
	p := s.open()
	s.stop()
	p.awaitText("h1", "^No answer since ")
	reason := "the connection failed"
	if s.kind == natsServer { // the doctor still answers, and has the error
		reason = "refused"
	}
	p.awaitText("#notice", reason)
	notices := p.record("#notice")
	p.poll("three more notices", func() bool { return len(notices()) > 3 }) // they count the seconds
	for _, notice := range notices() {
		if !strings.Contains(notice, reason) {
			s.t.Errorf("the notice %q lacks %q", notice, reason)
		}
	}
	p.picture("gone")

	s.start(settings{})
	p.awaitText("h1", "^No clients are connected$")
	p.await(`!document.querySelector("#notice").checkVisibility()`)
	p.awaitText("#timeline", "The server did not answer this page")
	p.picture("back")
}

// The page works behind a reverse proxy, and with only the keyboard.
func testKeyboard(s *system) {
	s.start(settings{pingInterval: time.Second, pingMax: 1000})
	s.connectWorkers(62)
	s.connect("billing", "orders.*")
	s.connectFrozen("warehouse", "orders.*")
	p := s.openBehindProxy(0)
	p.awaitFault("1 stale")
	p.awaitText("#rows tr:first-child", "stale", "warehouse", "has not answered a PING") // clients with a problem come first
	p.expect(`document.querySelectorAll("#rows tr").length === 50`)
	p.awaitText("#more", "14 are not shown")
	p.expect(`document.querySelector("nav a[href='./connz']").href.endsWith("/vigil/connz")`)
	p.picture("wide")

	p.tabTo("#search")
	p.search("bill")
	p.awaitText("#said", "^Clients found: 1 of 64$")
	p.awaitText("#rows .name", "^billing$")
	p.search("orders.new") // matches the subscriptions to orders.*
	p.awaitText("#found", "^64 of 64$")

	p.expectFit(phoneWindow)
	p.expect(`document.querySelector("#rows tr").getBoundingClientRect().width > 300`)
	p.picture("phone")
	p.preferDark()
	p.picture("phone-dark")
}

func testSkipLink(s *system) {
	s.start(settings{})
	s.connect("billing")
	p := s.open()
	p.press(kb.Tab)
	p.awaitText(":focus", "^Skip to")
	p.press(kb.Enter)
	p.await(`document.activeElement.closest("main")`)
	// The page keeps its search in the address, where the link's target would be.
	for range 2 {
		p.expect(`document.querySelector("#search").value === ""`)
		p.awaitText("#rows", "billing")
		p.do(chromedp.Reload())
	}
}

func testShowMore(s *system) {
	s.start(settings{})
	s.connectWorkers(53)
	p := s.open()
	p.tabTo("#more")
	p.press(kb.Enter)
	p.await(`document.querySelectorAll("#rows tr").length === 53`)
	p.awaitRefresh()
	p.expect(`document.activeElement.closest("#table") && document.activeElement.checkVisibility()`)
}

// A refresh keeps a selected address, also in a text that changes, and in a row that moves.
func testSelection(s *system) {
	s.start(settings{pingInterval: time.Second, pingMax: 1000})
	first := s.connect("shop")
	s.connect("billing", "orders.*")
	p := s.open()
	address := selectAddress(p, "#rows tr:last-child")
	first.Close()
	s.connectFrozen("warehouse", "orders.*")
	p.awaitText("#rows tr:first-child", "warehouse")
	p.awaitRefresh()
	p.expect(fmt.Sprintf(`getSelection().toString() === %q`, address))
}

// selectAddress drags the mouse over the first address in an element, and returns the address.
func selectAddress(p *tab, selector string) string {
	p.t.Helper()
	at := eval[struct {
		Address        string
		Left, Right, Y float64
	}](p, fmt.Sprintf(`(() => {
		const element = document.querySelector(%q), texts = document.createTreeWalker(element, NodeFilter.SHOW_TEXT);
		element.scrollIntoView({ block: "center" });
		while (texts.nextNode()) {
			const found = /127\.0\.0\.1:\d+/.exec(texts.currentNode.data), range = new Range();
			if (!found) continue;
			range.setStart(texts.currentNode, found.index);
			range.setEnd(texts.currentNode, found.index + found[0].length);
			const box = range.getBoundingClientRect();
			return { Address: found[0], Left: box.left + 1, Right: box.right - 1, Y: box.top + box.height / 2 };
		}
	})()`, selector))
	p.do(
		chromedp.MouseEvent(chromedp.MousePressed, at.Left, at.Y, chromedp.ButtonLeft, chromedp.ClickCount(1)),
		chromedp.MouseEvent(chromedp.MouseMoved, at.Right, at.Y, chromedp.ButtonLeft),
		chromedp.MouseEvent(chromedp.MouseReleased, at.Right, at.Y, chromedp.ButtonLeft, chromedp.ClickCount(1)),
	)
	p.expect(fmt.Sprintf(`getSelection().toString() === %q`, at.Address))
	return at.Address
}

func testWindowSizes(s *system) {
	s.start(settings{})
	nc := s.connect("billing", "orders.*")
	p := s.open()
	p.poll("message rates, which widen their column", func() bool {
		for range 333 {
			testenv.Must(s.t, nc.Publish("orders.new", nil))
		}
		return regexp.MustCompile(`\d\.\d\dK to it`).MatchString(p.text("#rows"))
	})
	p.do(chromedp.Click("#pause"))
	for _, width := range []int{phoneWindow, 760, 761, 775, 790, 900, 1099, 1100, 1110, 1120, wideWindow} {
		p.expectFit(width)
	}
}

func testClusterOnPhone(s *system) {
	options := server.Options{HTTPHost: "127.0.0.1", HTTPPort: server.RANDOM_PORT}
	var monitors []string
	for _, n := range natsserver.StartCluster(s.t, options, options) {
		monitors = append(monitors, "http://"+n.MonitorAddr().String())
	}
	s.startDoctor("--monitor", strings.Join(monitors, ","))
	p := s.open()
	p.awaitText("#members", "n1", "n2")
	p.expectFit(phoneWindow)
	p.picture("cluster-phone")
}

func testBackslash(s *system) {
	s.start(settings{})
	s.connect(`CORP\billing`, "orders.*")
	p := s.open()
	p.awaitText("#rows .name", "billing")
	if name := p.text("#rows .name"); name != `CORP\billing` {
		s.t.Errorf(`the page shows %s, want CORP\billing`, name)
	}
}

// Names are shown only as text: those of clients, of subjects, and of consumers in the text of a fault.
func testNamesWithHTML(s *system) {
	const script = `<img src=x onerror="document.title='owned'"><script>document.title='owned'</script>`
	const tag = "&amp;<img" // the name of a stream or consumer cannot have a >
	s.start(settings{})
	s.connect(script, tag)
	s.connect("\x1b[31m\u202e" + strings.Repeat("long", 2500))
	streams := s.streams()
	streams.add(jetstream.StreamConfig{Name: tag + "S"}, 1)
	streams.addConsumer(tag+"S", jetstream.ConsumerConfig{Durable: tag + "C"}, 0)
	p := s.open()
	p.awaitText("#rows .name", `(?m)^<img src=x onerror=`, `(?m)^\\x1b\[31m\\u202e(long){2,64}\S{0,9}$`)
	p.awaitText("#rows .subject", tag)
	p.awaitText("#streamRows", tag+"S", tag+"C")
	p.awaitFault("no program requests them")
	p.expect(`!document.querySelector("main img, main script") && document.title !== "owned"`)
	p.expectFit(phoneWindow)
}
