package netnstests

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/browser"
	"weave.example/weave/netns-tests/lab"
)

const markup = "<img src=x onerror=alert(1)>"

// showsWithinASecond checks how soon the page lists a container after start has returned. A busy machine gets three attempts.
func showsWithinASecond(t *testing.T, b *browser.Tab, prefix string, start func(name string)) {
	t.Helper()
	var took time.Duration
	for i := range 3 {
		name := prefix + strconv.Itoa(i)
		start(name)
		began := time.Now()
		b.Wait(fmt.Sprintf("texts('#containers tbody').includes(%q)", name), "true")
		if took = time.Since(began); took < time.Second {
			t.Logf("%s showed after %v", name, took)
			return
		}
	}
	t.Errorf("the container showed after %v", took)
}

func TestPageFollowsTheNetwork(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	asRootAndUser(t, 2, func(t *testing.T, o operator, l *lab.Lab) {
		other := l.Hosts[1]
		launch(t, other, "--nickname", markup)
		want := "http://127.0.0.1:6784/"
		if o.user != nil { // root's daemon has the usual ports
			launch(t, o.host, "--nickname", "root")
			want = "http://127.0.0.1:6794/"
		}
		o.does("weave launch --nickname here " + other.IP)
		address := o.does("weave ui")
		if !strings.HasPrefix(address, want) {
			t.Fatalf("the page is at %s, want it below %s", address, want)
		}
		b := browser.New(t, o.host.Start)
		b.Open(address)
		b.Shows("#hosts td.name", markup, "here")
		b.Shows("#hosts td.state", "ok", "ok")
		b.Shows("#links td.state", "ok")

		showsWithinASecond(t, b, "near", func(name string) { o.idle("weave run --name " + name + " --") })
		showsWithinASecond(t, b, "far", func(name string) { run(t, other, "attach", namedNS(t, name).Name) })

		run(t, other, "attach", "10.40.0.9/24", namedNS(t, markup).Name)
		b.Click("#containers td.name a", markup)
		b.Shows("h1, dd a, #interfaces td.address :first-child", markup, markup, "10.40.0.9/24")
		b.Wait("$$('main img').length", "0")

		b.Expect("net::ERR_") // the browser logs each request that fails
		b.Eval("window.kept = true")
		o.does("weave stop")
		b.Shows("#status .badge", "away")
		b.Shows("h1", markup)
		run(t, other, "detach", markup)
		o.does("weave launch --resume")
		b.Shows("#status .badge, #notice p", "live")
		b.Click("nav a", "Overview")
		b.Shows("#hosts td.state", "ok", "ok")
		b.Wait("[window.kept, texts('#containers td.name').includes('far0'), texts('#containers td.name').includes('<img')]", "true,true,false")
	})
}

func TestUICommand(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	h := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	o := rootOf(t, h)
	listens(t, h.NS, "127.0.0.1:7000")
	for addr, reason := range map[string]string{"": "--http-addr is empty", "127.0.0.1:7000": "address already in use"} {
		o.does("weave launch --http-addr=" + addr)
		refused(t, h, 1, reason+"; launch weave with a free address", "ui")
		o.does("weave stop")
	}
	o.does("weave launch --http-addr 0.0.0.0:7001")
	o.write("opener", "#!/bin/sh\necho \"$@\" >opened\n")
	// All users can read the browser's command line, so that has no token.
	o.prints("BROWSER=./opener weave ui --open | sed -E 's/[0-9a-f]{32}/TOKEN/' && cat opened", "http://127.0.0.1:7001/TOKEN/\nhttp://127.0.0.1:7001/")
	if r := o.try("BROWSER=nosuch weave ui --open"); r.RC != 1 || !strings.Contains(r.Stderr, "cannot open a browser with nosuch") {
		t.Error(r)
	}
}

// tunnel forwards connections, as ssh -L does.
func tunnel(t *testing.T, from *lab.NS, at string, to *lab.NS, target string) {
	lab.Serve(listens(t, from, at), func(in net.Conn) {
		out, err := to.Dial(target, soon)
		if err != nil {
			return
		}
		defer out.Close()
		go func() {
			_, _ = io.Copy(out, in)
			out.Close()
		}()
		_, _ = io.Copy(in, out)
	})
}

// A denial is red while the policy stands by it, whether or not the client tries again.
func TestPageFollowsThePolicy(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 2})
	here := l.Hosts[0]
	web := named(t, l.Hosts[1], "10.2.1.1/24", "--name", "web")
	db := named(t, here, "10.2.1.2/24", "--name", "db")
	resolves(t, web, "db.", "10.2.1.2")
	listens(t, db.NS, "10.2.1.2:5432")
	set := func(policy string) {
		file := filepath.Join(t.TempDir(), "policy")
		must(t, os.WriteFile(file, []byte(policy), 0o644))
		run(t, here, "policy", "set", file)
	}
	set("default deny\n")
	eventually(t, soon, func() error {
		return web.NS.Do(func() error {
			c, err := net.DialTimeout("tcp", "10.2.1.2:5432", 300*time.Millisecond)
			if err != nil {
				return nil
			}
			return errors.Join(errors.New("the policy lets web connect"), c.Close())
		})
	})
	tunnel(t, here.NS, "127.0.0.1:7000", here.As(userOf(t, here).user), "127.0.0.1:6784")
	b := browser.New(t, here.Start) // through another user's tunnel, where only the token opens the page
	b.Open(strings.Replace(strings.TrimSpace(run(t, here, "ui")), ":6784/", ":7000/", 1) + "#/apps")
	const shown = "[$$('#map .arrow.bad').length, texts('#connections td.state')]"
	b.Wait(shown, "1,denied")

	set("allow * -> * tcp 5432\ndefault deny\n")
	b.Wait(shown, "0,was denied")
	b.Click("nav a", "Hosts")
	b.Shows("#hosts td.state", "ok", "ok")
	b.Click("nav a", "Applications")
	b.Wait(shown, "0,was denied")
	if out := run(t, here, "flows", "--denied"); !strings.Contains(out, "tcp/5432") {
		t.Errorf("weave flows has forgotten the denial:\n%s", out)
	}

	set("default deny\n")
	b.Wait(shown, "1,denied")
}
