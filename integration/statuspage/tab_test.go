//go:build slow

package statuspage_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/cdproto/cdp"
	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/input"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"vigil/internal/testenv"
)

var pictures = flag.String("pictures", "", "write pictures of the page into this directory")

const (
	wideWindow, phoneWindow, smallWindow = 1280, 360, 320
	windowHeight                         = 900
)

// browser is a Chromium that the tests share.
type browser struct {
	ctx      context.Context
	freeTabs chan context.Context // tests reuse them, because a new tab starts a process
}

// startBrowser starts Chromium with the flags of testenv.Browser.
func startBrowser(t *testing.T) *browser {
	// With these features, Chromium starts processes that no test needs.
	command := testenv.Browser(t.Context(), t, "about:blank", "--disable-features=BackForwardCache,SpareRendererForSitePerProcess")
	options := []chromedp.ExecAllocatorOption{chromedp.ExecPath(command.Path)}
	for _, argument := range command.Args[1 : len(command.Args)-1] {
		if name, value, hasValue := strings.Cut(strings.TrimPrefix(argument, "--"), "="); hasValue {
			options = append(options, chromedp.Flag(name, value))
		} else {
			options = append(options, chromedp.Flag(name, true))
		}
	}
	allocator, stop := chromedp.NewExecAllocator(context.Background(), options...)
	t.Cleanup(stop)
	ctx, cancel := chromedp.NewContext(allocator)
	t.Cleanup(cancel)
	testenv.Must(t, chromedp.Do(ctx))
	return &browser{ctx, make(chan context.Context, 2*sideBySide)} // a test has at most two tabs
}

// tab is an open page. Its methods end the test if they fail.
type tab struct {
	t   *testing.T
	ctx context.Context
}

// open opens a page, and waits for its first data.
func (b *browser) open(t *testing.T, url string) *tab {
	t.Helper()
	p := &tab{t: t}
	select {
	case p.ctx = <-b.freeTabs:
	default:
		p.ctx, _ = chromedp.NewContext(b.ctx, chromedp.WithNewWindow(false)) // it ends with the browser
		testenv.Must(t, chromedp.Do(p.ctx))                                  // the tab lives as long as the context of the first call
	}
	t.Cleanup(func() {
		p.do(chromedp.Navigate("about:blank"))
		call(p, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{})
		b.freeTabs <- p.ctx
	})
	// Otherwise only one of the tabs is visible and has the focus.
	call(p, emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true})
	p.resize(wideWindow)
	p.do(chromedp.Navigate(url))
	p.awaitText("h1", `(?i)client`)
	return p
}

func run[T any](p *tab, action chromedp.Action[T]) T {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, testenv.Patience)
	defer cancel()
	return testenv.MustGet[T](p.t)(chromedp.Run(ctx, action))
}

// call sends a command of the DevTools protocol for which chromedp has no action.
func call[P, R any](p *tab, command cdp.Command[P, R], parameters P) {
	p.t.Helper()
	ctx, cancel := context.WithTimeout(p.ctx, testenv.Patience)
	defer cancel()
	_, err := chromedp.Call(ctx, command, parameters)
	testenv.Must(p.t, err)
}

func eval[T any](p *tab, expression string) T {
	p.t.Helper()
	return run(p, chromedp.Evaluate[T](expression))
}

func (p *tab) do(actions ...chromedp.Action[chromedp.Void]) {
	p.t.Helper()
	run(p, chromedp.Steps(actions...))
}

func (p *tab) resize(width int) {
	p.t.Helper()
	p.do(chromedp.EmulateViewport(int64(width), windowHeight))
}

func (p *tab) press(keys string) {
	p.t.Helper()
	p.do(chromedp.KeyEvent(keys))
}

// search replaces the text in the search field, which must have the focus.
func (p *tab) search(text string) {
	p.t.Helper()
	p.do(chromedp.KeyEvent("a", chromedp.KeyModifiers(kb.ModifierCtrl)), chromedp.KeyEvent(text))
}

// paste is like search, but inserts the whole text at once.
func (p *tab) paste(text string) {
	p.t.Helper()
	p.search("")
	call(p, input.InsertText, input.InsertTextParams{Text: text})
}

// tabTo presses the Tab key until an element has the focus. The focus must be visible all the way.
func (p *tab) tabTo(selector string) {
	p.t.Helper()
	for range 20 {
		p.press(kb.Tab)
		p.expect(`getComputedStyle(document.activeElement).outlineStyle !== "none"`)
		if eval[bool](p, fmt.Sprintf(`document.activeElement.matches(%q)`, selector)) {
			return
		}
	}
	p.fail("the Tab key does not reach " + selector)
}

// text returns the visible text of all elements that match selector.
func (p *tab) text(selector string) string {
	p.t.Helper()
	return eval[string](p, fmt.Sprintf(`[...document.querySelectorAll(%q)].filter((e) => e.checkVisibility()).map((e) => e.innerText).join("\n")`, selector))
}

func (p *tab) fail(why string) {
	p.t.Helper()
	p.t.Fatalf("%s; the page shows:\n%.4000s", why, p.text("body"))
}

// expect checks that a JavaScript expression is true now.
func (p *tab) expect(expression string) {
	p.t.Helper()
	if !eval[bool](p, "Boolean("+expression+")") {
		p.fail("not true: " + expression)
	}
}

func (p *tab) poll(what string, holds func() bool) {
	p.t.Helper()
	// Less often than testenv.Poll, because each look costs the browser CPU time.
	for end := time.Now().Add(testenv.Patience); !holds(); time.Sleep(200 * time.Millisecond) {
		if time.Now().After(end) {
			p.fail("not seen: " + what)
		}
	}
}

// await waits until a JavaScript expression is true.
func (p *tab) await(expression string) {
	p.t.Helper()
	p.poll(expression, func() bool { return eval[bool](p, "Boolean("+expression+")") })
}

// awaitText waits until the visible text of the elements matches each regular expression.
func (p *tab) awaitText(selector string, patterns ...string) {
	p.t.Helper()
	for _, pattern := range patterns {
		want := regexp.MustCompile(pattern)
		p.poll(pattern+" in "+selector, func() bool { return want.MatchString(p.text(selector)) })
	}
}

// awaitFault waits until the page has these texts, and its headline has the colour of a fault.
func (p *tab) awaitFault(patterns ...string) {
	p.t.Helper()
	p.awaitText("main", patterns...)
	p.await(hasFault)
}

// hasFault is false while the server does not answer, which can happen to any test on a busy machine.
const hasFault = `getComputedStyle(document.querySelector("h1")).color !== getComputedStyle(document.body).color && document.querySelector("#notice").hidden`

func (p *tab) awaitNoFault() {
	p.t.Helper()
	p.awaitText("h1", `no problem found$|^No clients are connected$`)
	p.await("!(" + hasFault + ")")
}

// awaitRefresh waits until the page shows newer data.
func (p *tab) awaitRefresh() {
	p.t.Helper()
	before := p.text("#when")
	p.poll("a refresh", func() bool { return p.text("#when") != before })
}

// record returns a function that lists all texts that an element has shown since this call, even for a moment.
func (p *tab) record(selector string) func() []string {
	p.t.Helper()
	p.expect(fmt.Sprintf(`(() => {
		const element = document.querySelector(%q), note = () => recorded.add(element.checkVisibility() ? element.innerText : "");
		window.recorded = new Set();
		new MutationObserver(note).observe(element, { subtree: true, childList: true, characterData: true, attributes: true });
		return note();
	})()`, selector))
	return func() []string { return eval[[]string](p, `[...recorded]`) }
}

// expectFit checks that no text is cut off at the right: by the window, or by an element that clips it.
func (p *tab) expectFit(width int) {
	p.t.Helper()
	p.resize(width)
	p.await(fmt.Sprint("innerWidth === ", width))
	cutOff := eval[[]string](p, `[...document.querySelectorAll("main :is(h1, li, th, td, td *)")].filter((e) => {
		if (!e.checkVisibility() || e.closest("thead")?.offsetWidth <= 1) return false; // only for screen readers
		let edge = document.documentElement.clientWidth;
		for (let box = e.parentElement; box; box = box.parentElement) {
			if (getComputedStyle(box).overflowX !== "visible") edge = Math.min(edge, box.getBoundingClientRect().right);
		}
		return e.getBoundingClientRect().right > edge + 1;
	}).map((e) => e.innerText)`)
	if len(cutOff) > 0 {
		p.t.Errorf("a window of %d px cuts off %.40q", width, cutOff[:min(len(cutOff), 5)])
	}
	p.expect(`document.documentElement.scrollWidth <= innerWidth`)
}

func (p *tab) preferDark() {
	p.t.Helper()
	call(p, emulation.SetEmulatedMedia, emulation.SetEmulatedMediaParams{Features: []*emulation.MediaFeature{{Name: "prefers-color-scheme", Value: "dark"}}})
}

// picture saves a screenshot if the flag -pictures is set. The file's name ends with the kind of the server.
func (p *tab) picture(name string) {
	p.t.Helper()
	p.pictureOf("body", name)
}

// pictureOf is like picture, but first scrolls to an element.
func (p *tab) pictureOf(selector, name string) {
	p.t.Helper()
	if *pictures == "" {
		return
	}
	p.expect(fmt.Sprintf("document.querySelector(%q).scrollIntoView() ?? true", selector))
	file := filepath.Join(*pictures, name+"-"+path.Base(p.t.Name())+".png")
	testenv.Must(p.t, os.WriteFile(file, run(p, chromedp.CaptureScreenshot()), 0o644))
}
