package browser

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"
)

// For returns the same tab for a subtest.
func (b *Tab) For(t *testing.T) *Tab {
	sub := *b
	sub.t = t
	return &sub
}

// Open goes to an address. Requests to other origins count as errors from then on.
func (b *Tab) Open(address string) {
	b.t.Helper()
	u, err := url.Parse(address)
	check(b.t, err)
	b.log.mu.Lock()
	b.log.origin = u.Scheme + "://" + u.Host + "/"
	b.log.mu.Unlock()
	for again := true; again; again = b.log.aborted.Load() {
		b.log.aborted.Store(false)
		var result struct{ ErrorText string }
		if b.call("Page.navigate", params{"url": address}, &result); result.ErrorText != "" && result.ErrorText != networkChanged {
			b.t.Fatalf("open %s: %s", address, result.ErrorText)
		}
		b.Wait("document.readyState", "complete")
	}
}

// Expect accepts reports of the browser that contain a text, from now on.
func (b *Tab) Expect(text string) {
	b.log.mu.Lock()
	defer b.log.mu.Unlock()
	b.log.expected = append(b.log.expected, text)
}

// prelude defines what expressions may use: $ and $$ select elements, and texts returns their texts joined by commas.
const prelude = `const $ = s => document.querySelector(s), $$ = s => [...document.querySelectorAll(s)], texts = s => $$(s).map(e => e.textContent).join();`

func (b *Tab) eval(expression string) (string, error) {
	var answer struct {
		Result           struct{ Value string }
		ExceptionDetails *struct{ Exception struct{ Description string } }
	}
	code := fmt.Sprintf("(async () => { %s return String(await (%s)); })()", prelude, expression)
	err := b.try("Runtime.evaluate", params{"expression": code, "awaitPromise": true}, &answer)
	if answer.ExceptionDetails != nil {
		err = errors.New(answer.ExceptionDetails.Exception.Description)
	}
	return answer.Result.Value, err
}

// Eval returns the value of a JavaScript expression as text. The expression may use $(selector) and $$(selector) for elements, and
// texts(selector) for their texts joined by commas.
func (b *Tab) Eval(expression string) string {
	b.t.Helper()
	value, err := b.eval(expression)
	if err != nil {
		b.t.Fatalf("%s: %v", expression, err)
	}
	return value
}

// Wait waits until an expression has the wanted value.
func (b *Tab) Wait(expression, want string) {
	b.t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(patience); ; <-tick.C {
		got, err := b.eval(expression)
		if err == nil && got == want {
			return
		}
		if time.Now().After(deadline) {
			text, _ := b.eval("document.body.innerText.slice(0, 3000)")
			b.t.Fatalf("%s is %q (%v), want %q; the page says:\n%s", expression, got, err, want, text)
		}
	}
}

// Shows waits until the texts of the selected elements are the wanted ones.
func (b *Tab) Shows(selector string, want ...string) {
	b.t.Helper()
	b.Wait("texts("+quote(selector)+")", strings.Join(want, ","))
}

// quote returns a text as a JavaScript literal.
func quote(text string) string {
	literal, _ := json.Marshal(text)
	return string(literal)
}

// aim is a function that scrolls to an element and returns its middle. It cancels the next click if that misses the element.
const aim = `e => {
	window.hit = false;
	addEventListener('click', click => {
		window.hit = e.contains(click.target);
		if (!window.hit) { click.preventDefault(); click.stopPropagation(); }
	}, {capture: true, once: true});
	e.scrollIntoView({block: 'center'});
	const r = e.getClientRects()[0];
	return [r.x + r.width / 2, r.y + r.height / 2];
}`

// Click waits for the first selected element with a text, and clicks on it with the mouse. It tries again if an update moves the element.
func (b *Tab) Click(selector, text string) {
	b.t.Helper()
	element := fmt.Sprintf("$$(%s).find(e => e.textContent === %s)", quote(selector), quote(text))
	for range 5 {
		b.Wait("Boolean("+element+")", "true")
		var x, y float64
		_, err := fmt.Sscanf(b.Eval("("+aim+")("+element+")"), "%g,%g", &x, &y)
		check(b.t, err)
		for _, kind := range []string{"mousePressed", "mouseReleased"} {
			b.call("Input.dispatchMouseEvent", params{"type": kind, "x": x, "y": y, "button": "left", "clickCount": 1}, nil)
		}
		if b.Eval("window.hit") == "true" {
			return
		}
	}
	b.t.Fatalf("clicks miss %s", element)
}

var namedKeys = map[string]struct {
	code int
	text string
}{"Tab": {9, ""}, "Enter": {13, "\r"}, "Escape": {27, ""}, "ArrowDown": {40, ""}}

// Press presses keys. Each is a character, Tab, Enter, Escape or ArrowDown.
func (b *Tab) Press(keys ...string) {
	b.t.Helper()
	for _, key := range keys {
		k, named := namedKeys[key]
		if !named {
			k.text = key
		}
		b.call("Input.dispatchKeyEvent", params{"type": "keyDown", "key": key, "text": k.text, "windowsVirtualKeyCode": k.code}, nil)
		b.call("Input.dispatchKeyEvent", params{"type": "keyUp", "key": key, "windowsVirtualKeyCode": k.code}, nil)
	}
}

// Type presses the key of each character.
func (b *Tab) Type(text string) {
	b.t.Helper()
	b.Press(strings.Split(text, "")...)
}

// Resize sets the size of the window in CSS pixels.
func (b *Tab) Resize(width, height int) {
	b.t.Helper()
	b.call("Emulation.setDeviceMetricsOverride", params{"width": width, "height": height, "deviceScaleFactor": 1, "mobile": false}, nil)
}

// Prefer sets the colour scheme, "light" or "dark".
func (b *Tab) Prefer(scheme string) {
	b.t.Helper()
	b.call("Emulation.setEmulatedMedia", params{"features": []params{{"name": "prefers-color-scheme", "value": scheme}}}, nil)
}

// Picture returns the window's content as PNG.
func (b *Tab) Picture() []byte {
	b.t.Helper()
	var picture struct{ Data []byte }
	b.call("Page.captureScreenshot", nil, &picture)
	return picture.Data
}
