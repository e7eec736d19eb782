package testenv

import (
	"bufio"
	"context"
	"encoding/json"
	"os"
	"testing"
	"time"
)

// Tab is a page in Chromium. A test can read it, type into it and take pictures of it. Tab uses the DevTools
// protocol over two pipes, so no port is open. Its methods end the test if they fail, so call them only
// from the test's own goroutine.
type Tab struct {
	t       testing.TB
	in      *os.File      // to the browser
	out     *bufio.Reader // from the browser
	session string        // DevTools session of the page; "" for calls to the browser itself
	calls   int           // number of calls, and the ID of the last one
}

const (
	// tabTimeout is the timeout of Await. On a busy machine a browser needs half a minute to start.
	tabTimeout = time.Minute
	// tabLifetime is the longest time that a page stays open. Then the browser is killed.
	tabLifetime = 10 * time.Minute
)

// OpenTab opens a page in a window of width × height pixels. The page is closed at the end of the test. If
// there is no Chromium, the test is skipped or fails: see [Browser].
func OpenTab(t testing.TB, page string, width, height int) *Tab {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), tabLifetime)
	browser := Browser(ctx, t, "about:blank", "--remote-debugging-pipe")
	browserIn, in, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	out, browserOut, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	browser.ExtraFiles = []*os.File{browserIn, browserOut} // file descriptors 3 and 4 of the browser
	err = browser.Start()
	_, _ = browserIn.Close(), browserOut.Close() // the browser has its own copies
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		_ = browser.Wait() // an error, because cancel killed it
		_, _ = in.Close(), out.Close()
	})
	b := &Tab{t: t, in: in, out: bufio.NewReader(out)}
	var target struct {
		ID string `json:"targetId"`
	}
	b.call("Target.createTarget", map[string]any{"url": "about:blank"}, &target)
	var attached struct {
		Session string `json:"sessionId"`
	}
	b.call("Target.attachToTarget", map[string]any{"targetId": target.ID, "flatten": true}, &attached)
	b.session = attached.Session
	b.Resize(width, height)
	b.call("Page.navigate", map[string]any{"url": page}, nil)
	return b
}

// call calls a method of the DevTools protocol and waits for its answer. It stores the answer in result,
// which may be nil.
func (b *Tab) call(method string, params map[string]any, result any) {
	b.t.Helper()
	b.calls++
	request := map[string]any{"id": b.calls, "method": method, "params": params}
	if b.session != "" {
		request["sessionId"] = b.session
	}
	text, err := json.Marshal(request)
	if err != nil {
		b.t.Fatal(err)
	}
	if _, err := b.in.Write(append(text, 0)); err != nil { // each message ends with a 0 byte
		b.t.Fatalf("%s: %v", method, err)
	}
	for {
		text, err := b.out.ReadBytes(0)
		if err != nil {
			b.t.Fatalf("%s: the browser closed the connection: %v", method, err)
		}
		var answer struct {
			ID     int             `json:"id"`
			Result json.RawMessage `json:"result"`
			Error  *struct {
				Message string `json:"message"`
			} `json:"error"`
		}
		switch err := json.Unmarshal(text[:len(text)-1], &answer); {
		case err != nil:
			b.t.Fatalf("%s: %v in %s", method, err, text)
		case answer.ID != b.calls:
			continue // an event
		case answer.Error != nil:
			b.t.Fatalf("%s: %s", method, answer.Error.Message)
		}
		if result != nil {
			if err := json.Unmarshal(answer.Result, result); err != nil {
				b.t.Fatalf("%s: %v in %s", method, err, answer.Result)
			}
		}
		return
	}
}

// Eval evaluates a JavaScript expression on the page and stores its value in v, which may be nil. If the
// value is a promise, Eval waits for its result.
func (b *Tab) Eval(expression string, v any) {
	b.t.Helper()
	var answer struct {
		Result struct {
			Value json.RawMessage `json:"value"`
		} `json:"result"`
		Exception *struct {
			Text      string `json:"text"`
			Exception struct {
				Description string `json:"description"`
			} `json:"exception"`
		} `json:"exceptionDetails"`
	}
	b.call("Runtime.evaluate", map[string]any{"expression": expression, "awaitPromise": true, "returnByValue": true}, &answer)
	if e := answer.Exception; e != nil {
		b.t.Fatalf("%s: %s %s", expression, e.Text, e.Exception.Description)
	}
	if v != nil {
		if err := json.Unmarshal(answer.Result.Value, v); err != nil {
			b.t.Fatalf("%s: %v in %s", expression, err, answer.Result.Value)
		}
	}
}

// Await waits until a JavaScript expression is true on the page.
func (b *Tab) Await(expression string) {
	b.t.Helper()
	for until := time.Now().Add(tabTimeout); ; {
		// The page itself checks the expression every 20 ms, for up to a second in each call.
		var holds bool
		b.Eval(`new Promise((done) => {
			const end = Date.now() + 1000;
			const look = () => { const holds = Boolean(`+expression+`); if (holds || Date.now() > end) done(holds); else setTimeout(look, 20); };
			look();
		})`, &holds)
		if holds {
			return
		}
		if time.Now().After(until) {
			var text string
			b.Eval("document.body.innerText", &text)
			b.t.Fatalf("not seen: %s, in\n%s", expression, text)
		}
	}
}

// keys has the virtual key codes that browsers use.
var keys = map[string]int{"Tab": 9, "Enter": 13, " ": 32}

// Press presses a key: Tab, Enter or the space bar.
func (b *Tab) Press(key string) {
	b.t.Helper()
	press := map[string]any{"type": "keyDown", "key": key, "code": key, "windowsVirtualKeyCode": keys[key]}
	switch key {
	case "Enter":
		press["text"] = "\r"
	case " ":
		press["text"], press["code"] = " ", "Space"
	}
	b.call("Input.dispatchKeyEvent", press, nil)
	press["type"] = "keyUp"
	delete(press, "text")
	b.call("Input.dispatchKeyEvent", press, nil)
}

// Type enters text where the focus is.
func (b *Tab) Type(text string) {
	b.t.Helper()
	b.call("Input.insertText", map[string]any{"text": text}, nil)
}

// Resize sets the size of the window in pixels.
func (b *Tab) Resize(width, height int) {
	b.t.Helper()
	b.call("Emulation.setDeviceMetricsOverride", map[string]any{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false}, nil)
}

// Dark sets whether the browser reports to the page that the user prefers dark colours.
func (b *Tab) Dark(dark bool) {
	b.t.Helper()
	scheme := "light"
	if dark {
		scheme = "dark"
	}
	b.call("Emulation.setEmulatedMedia", map[string]any{"features": []map[string]string{{"name": "prefers-color-scheme", "value": scheme}}}, nil)
}

// Picture returns a PNG of the page.
func (b *Tab) Picture() []byte {
	b.t.Helper()
	var picture struct {
		Data []byte `json:"data"`
	}
	b.call("Page.captureScreenshot", map[string]any{"format": "png"}, &picture)
	return picture.Data
}
