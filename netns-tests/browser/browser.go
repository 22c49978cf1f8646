package browser

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/go-rod/rod/lib/cdp"

	"weave.example/weave/internal/testing/skip"
)

// patience is the timeout for the browser and the page, allowing for a busy machine.
const patience = 40 * time.Second

var programs = []string{"chromium-headless-shell", "chrome-headless-shell", "chromium", "chromium-browser", "google-chrome"}

// networkChanged is the error with which Chromium aborts new connections when an address of its host changes, as after a daemon's start.
const networkChanged = "net::ERR_NETWORK_CHANGED"

// Tab is a browser with one tab.
type Tab struct {
	t       *testing.T
	client  *cdp.Client
	session string
	log     *log
}

// log collects what the browser reports.
type log struct {
	mu         sync.Mutex
	origin     string
	expected   []string
	complaints []string
	aborted    atomic.Bool // a request has failed with networkChanged
}

type params = map[string]any

// New starts a browser with start, such as (*exec.Cmd).Start, and ends it with the test. It skips the test if no browser is installed.
func New(t *testing.T, start func(*exec.Cmd) error) *Tab {
	t.Helper()
	found := slices.IndexFunc(programs, func(name string) bool { _, err := exec.LookPath(name); return err == nil })
	if found < 0 {
		skip.Because(t, "none of", programs, "is installed: make test installs the first when it is root")
	}
	home := t.TempDir()
	cmd := exec.Command(programs[found], "--headless", "--remote-debugging-pipe", "--user-data-dir="+home, "--no-first-run", "--no-proxy-server",
		"--disable-background-networking", "--disable-component-update", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
		"--disable-gpu", "--disable-dev-shm-usage", "--hide-scrollbars", "--font-render-hinting=none", "--disable-lcd-text")
	if os.Geteuid() == 0 { // Chromium's sandbox refuses root
		cmd.Args = append(cmd.Args, "--no-sandbox")
	}
	commands, toBrowser, err := os.Pipe()
	check(t, err)
	fromBrowser, answers, err := os.Pipe()
	check(t, err)
	var stderr bytes.Buffer
	cmd.Env, cmd.Stderr, cmd.ExtraFiles = append(os.Environ(), "HOME="+home, "TMPDIR="+home), &stderr, []*os.File{commands, answers}
	cmd.SysProcAttr, cmd.WaitDelay = &syscall.SysProcAttr{Setpgid: true}, time.Second
	err = start(cmd)
	commands.Close()
	answers.Close()
	check(t, err)

	b := &Tab{t: t, client: cdp.New().Start(pipe{bufio.NewReader(fromBrowser), toBrowser}), log: &log{}}
	var reading sync.WaitGroup
	reading.Go(func() {
		for event := range b.client.Event() {
			b.log.note(event)
		}
	})
	t.Cleanup(func() {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		_ = cmd.Wait() // reports the signal
		toBrowser.Close()
		fromBrowser.Close()
		reading.Wait()
		for _, text := range b.log.complaints {
			t.Errorf("the browser reports %s", text)
		}
		if b.session == "" {
			t.Logf("the browser printed:\n%s", &stderr)
		}
	})
	var tab struct{ TargetID, SessionID string }
	b.call("Target.createTarget", params{"url": "about:blank"}, &tab)
	b.call("Target.attachToTarget", params{"targetId": tab.TargetID, "flatten": true}, &tab)
	b.session = tab.SessionID
	for _, domain := range []string{"Page", "Runtime", "Log", "Network"} {
		b.call(domain+".enable", nil, nil)
	}
	b.call("Emulation.setFocusEmulationEnabled", params{"enabled": true}, nil)
	b.Resize(1280, 800)
	return b
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// pipe carries messages that end with a NUL.
type pipe struct {
	r *bufio.Reader
	w *os.File
}

func (p pipe) Send(message []byte) error {
	_, err := p.w.Write(append(message, 0))
	return err
}

func (p pipe) Read() ([]byte, error) {
	message, err := p.r.ReadBytes(0)
	return bytes.TrimSuffix(message, []byte{0}), err
}

// note keeps an event that a sound page would not cause.
func (l *log) note(event *cdp.Event) {
	var p struct {
		Request struct{ URL string }
		Entry   struct{ Level string }
	}
	_ = json.Unmarshal(event.Params, &p) // other events have other fields
	l.mu.Lock()
	defer l.mu.Unlock()
	if bytes.Contains(event.Params, []byte(networkChanged)) {
		l.aborted.Store(true)
		return
	}
	var bad bool
	switch event.Method {
	case "Runtime.exceptionThrown", "Runtime.consoleAPICalled", "Page.javascriptDialogOpening":
		bad = true
	case "Log.entryAdded":
		bad = p.Entry.Level == "error" || p.Entry.Level == "warning"
	case "Network.requestWillBeSent":
		bad = !strings.HasPrefix(p.Request.URL, l.origin) && !strings.HasPrefix(p.Request.URL, "data:") // of the browser's error page
	}
	if bad && !slices.ContainsFunc(l.expected, func(text string) bool { return bytes.Contains(event.Params, []byte(text)) }) {
		l.complaints = append(l.complaints, event.Method+" "+string(event.Params))
	}
}

// call calls a method of the protocol, and decodes its result unless result is nil.
func (b *Tab) call(method string, args params, result any) {
	b.t.Helper()
	if err := b.try(method, args, result); err != nil {
		b.t.Fatalf("%s: %v", method, err)
	}
}

func (b *Tab) try(method string, args params, result any) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	if args == nil {
		args = params{}
	}
	answer, err := b.client.Call(ctx, b.session, method, args)
	if err != nil || result == nil {
		return err
	}
	return json.Unmarshal(answer, result)
}
