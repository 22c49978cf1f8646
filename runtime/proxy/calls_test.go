package proxy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"regexp"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"
)

// fakeDocker answers the proxy's requests to an engine, and records them.
type fakeDocker struct {
	mu       sync.Mutex
	created  []string // bodies
	execs    []string
	commits  []string // types and bodies
	killed   []string
	started  int
	security string // more options, each after a comma
}

func (d *fakeDocker) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	d.mu.Lock()
	defer d.mu.Unlock()
	p := regexp.MustCompile(`^/v1[.0-9]+`).ReplaceAllString(r.URL.Path, "")
	switch {
	case p == "/images/reg.example:5000/a/web:1/json":
		_, _ = io.WriteString(w, `{"Config":{"Entrypoint":["/entry"],"Cmd":["serve"],"Env":["PATH=/bin"]}}`)
	case p == "/images/multi/json":
		switch r.URL.RawQuery + r.URL.Path {
		case url.Values{"platform": {`{"os":"linux","architecture":"arm","variant":"v7"}`}}.Encode() + p:
			_, _ = io.WriteString(w, `{"Config":{"Entrypoint":["/arm"]}}`)
		case p, "/v1.41" + p:
			_, _ = io.WriteString(w, `{"Config":null}`)
		default:
			http.Error(w, `{"message":"image multi does not provide it"}`, http.StatusNotFound)
		}
	case strings.HasPrefix(p, "/images/broken"):
		http.Error(w, `{"message":"the disk is on fire"}`, http.StatusInsufficientStorage)
	case strings.HasPrefix(p, "/images/"):
		name := strings.Split(p, "/")[2]
		http.Error(w, `{"message":"no such image: `+name+`: No such image: `+name+`"}`, http.StatusNotFound)
	case p == "/info":
		_, _ = io.WriteString(w, `{"SecurityOptions":["name=seccomp,profile=default"`+d.security+`]}`)
	case p == "/commit":
		d.commits = append(d.commits, r.Header.Get("Content-Type")+string(body))
		w.WriteHeader(http.StatusCreated)
	case p == "/containers/create":
		d.created = append(d.created, string(body))
		w.WriteHeader(http.StatusCreated)
		_, _ = io.WriteString(w, `{"Id":"aa11","Warnings":["of the engine"]}`)
	case p == "/containers/mine/json" || p == "/containers/aa11/json":
		_, _ = io.WriteString(w, `{"Id":"aa11","Config":{"Entrypoint":["/w/w","x"],"Cmd":["a"],"Env":["A=1"]},"Mounts":[{"Destination":"/w"}],"NetworkSettings":{"IPAddress":"172.17.0.2","Ports":{},"Big":12345678901234567890,"Networks":{"bridge":{"IPAddress":"172.17.0.2","Gateway":"172.17.0.1"},"mine":{"IPAddress":"172.18.0.2"}}}}`)
	case p == "/containers/bare/json":
		_, _ = io.WriteString(w, `{"Id":"cc33","Config":{"Entrypoint":["/w/w"],"Cmd":["a"]}}`)
	case p == "/containers/other/json":
		_, _ = io.WriteString(w, `{"Id":"bb22","Config":{"Entrypoint":["x"]},"NetworkSettings":{"IPAddress":"172.17.0.3"}}`)
	case p == "/exec/e/json":
		_, _ = io.WriteString(w, `{"ID":"e","Container":{"Id":"aa11","NetworkSettings":{}}}`)
	case strings.HasSuffix(p, "/exec"):
		d.execs = append(d.execs, string(body))
		w.WriteHeader(http.StatusCreated)
	case strings.HasSuffix(p, "/kill"):
		d.killed = append(d.killed, p)
		w.WriteHeader(http.StatusNoContent)
	case p == "/containers/runs/start":
		w.WriteHeader(http.StatusNotModified)
	case p == "/containers/none/start":
		http.Error(w, `{"message":"No such container: none"}`, http.StatusNotFound)
	case strings.HasSuffix(p, "/start"), strings.HasSuffix(p, "/restart"):
		d.started++
		w.WriteHeader(http.StatusNoContent)
	default:
		http.NotFound(w, r)
	}
}

func post(t *testing.T, socket, target, body string) (int, string) {
	t.Helper()
	resp, err := clientOf(socket).Post("http://docker"+target, "application/json", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	return resp.StatusCode, string(text)
}

func TestCreateCall(t *testing.T) {
	d := &fakeDocker{}
	socket := run(t, settings(t), engineOf(t, d))
	code, _ := post(t, socket, "/v1.41/containers/create?name=web", `{"Image":"reg.example:5000/a/web:1"}`)
	if code != 201 || len(d.created) != 1 {
		t.Fatal(code, d.created)
	}
	var got struct {
		Entrypoint, Cmd      []string
		Hostname, Domainname string
	}
	if err := json.Unmarshal([]byte(d.created[0]), &got); err != nil {
		t.Fatal(err)
	}
	if strings.Join(got.Entrypoint, " ") != "/w/w /entry" || strings.Join(got.Cmd, " ") != "serve" || got.Hostname != "web" || got.Domainname != "weave.local" {
		t.Errorf("%+v", got)
	}
	for _, tt := range []struct {
		target, body string
		code         int
		text         string
	}{
		{"/v1.41/containers/create", `{"Image":"absent:7"}`, 404, `{"message":"No such image: absent:7"}` + "\n"},
		{"/v1.20/containers/create", `{"Image":"absent:7"}`, 404, "No such image: absent:7\n"},
		{"/containers/create", `{"Image":"broken"}`, 507, `{"message":"the disk is on fire"}` + "\n"},
	} {
		if code, text := post(t, socket, tt.target, tt.body); code != tt.code || text != tt.text {
			t.Errorf("%s %s: %d %q", tt.target, tt.body, code, text)
		}
	}
	if len(d.created) != 1 {
		t.Error("the engine was asked in spite of that")
	}
	for _, body := range []string{
		`{"Image":"absent","HostConfig":{"NetworkMode":"host"}}`, `{"Image":"absent","HostConfig":{"NetworkMode":"container:x"}}`,
		`{"Image":"absent","Env":["WEAVE_CIDR=none"]}`, `{"Image":"reg.example:5000/a/web:1","HostConfig":{"NetworkMode":"mynet"}} `, `nonsense`, `[]`, `null`,
		`{"Image":7}`, `{"Image":"absent","HostConfig":7}`,
	} {
		if code, _ := post(t, socket, "/containers/create", body); code != 201 || d.created[len(d.created)-1] != body {
			t.Errorf("%s became %s", body, d.created[len(d.created)-1])
		}
	}
}

// TestPlatform: an image may hold several platforms, each with its own entrypoint.
func TestPlatform(t *testing.T) {
	d := &fakeDocker{}
	socket := run(t, settings(t), engineOf(t, d))
	for query, want := range map[string]string{
		"platform=linux%2Farm%2Fv7": `201 ["/w/w","/arm"]`,
		"platform=linux/riscv64":    `404 {"message":"image multi does not provide it"}`,
		"":                          `201 `, // the engine says that there is no command
	} {
		d.created = []string{"{}"}
		code, text := post(t, socket, "/v1.41/containers/create?"+query, `{"Image":"multi"}`)
		if code == http.StatusCreated {
			created, err := parseObject([]byte(d.created[len(d.created)-1]))
			if err != nil {
				t.Fatal(err)
			}
			text = string(created.raw("Entrypoint"))
		}
		if got := fmt.Sprint(code, " ", strings.TrimSpace(text)); got != want {
			t.Errorf("%s: got %s, want %s", query, got, want)
		}
	}
	for text, want := range map[string]platform{
		"linux/arm64": {"linux", "arm64", ""}, "Linux/ARM/v7": {"linux", "arm", "v7"}, "s390x": {"linux", "s390x", ""},
		"linux": {"linux", runtime.GOARCH, ""}, "": {}, "a/b/c/d": {},
	} {
		if got, ok := platformOf(text); got != want || ok != (want != platform{}) {
			t.Errorf("%s: got %v, %v", text, got, ok)
		}
	}
}

// TestShortage checks the warning for a container that will have to wait for an address.
func TestShortage(t *testing.T) {
	cfg := settings(t)
	cfg.Network = &network{shortage: "all are in use"}
	socket := run(t, cfg, engineOf(t, &fakeDocker{}))
	const image, plain = `{"Image":"reg.example:5000/a/web:1"`, `{"Id":"aa11","Warnings":["of the engine"]}`
	for body, want := range map[string]string{
		image + `}`: `{"Id":"aa11","Warnings":["of the engine","weave has no address for this container yet, and it waits for one when it starts: all are in use"]}`,
		image + `,"Env":["WEAVE_CIDR=10.2.1.1/24"]}`:     plain,
		image + `,"HostConfig":{"NetworkMode":"mynet"}}`: plain,
	} {
		if code, text := post(t, socket, "/v1.41/containers/create", body); code != 201 || text != want {
			t.Errorf("%s: %d %s", body, code, text)
		}
	}
}

func TestStartWaits(t *testing.T) {
	d, n := &fakeDocker{}, &network{}
	cfg := settings(t)
	cfg.Network = n
	release := make(chan error)
	n.attach = func(ctx context.Context, ref string) error {
		select {
		case err := <-release:
			return err
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	socket := run(t, cfg, engineOf(t, d))
	for _, verb := range []string{"/v1.41/containers/mine/start", "/containers/mine/restart?t=0"} {
		answered := make(chan int, 1)
		go func() {
			code, _ := post(t, socket, verb, "")
			answered <- code
		}()
		release <- nil // blocks until the proxy waits
		if code := <-answered; code != 204 {
			t.Errorf("%s: %d", verb, code)
		}
	}
	// failure
	answered := make(chan string, 1)
	for _, c := range []struct {
		name  string
		kills int
	}{{"mine", 1}, {"runs", 1}} {
		go func() {
			code, text := post(t, socket, "/v1.41/containers/"+c.name+"/start", "")
			answered <- fmt.Sprint(code, text)
		}()
		release <- errors.New("no address is free")
		if text := <-answered; text != `500{"message":"weave cannot attach container `+c.name+`: no address is free"}`+"\n" {
			t.Errorf("%s", text)
		}
		if len(d.killed) != c.kills {
			t.Errorf("killed: %q", d.killed)
		}
	}
	// The proxy does not wait for a container that did not start.
	if code, text := post(t, socket, "/v1.41/containers/none/start", ""); code != 404 || !strings.Contains(text, "No such container: none") {
		t.Errorf("%d %s", code, text)
	}
}

// TestStartLimit: a client does not wait for ever, and its container lives on.
func TestStartLimit(t *testing.T) {
	d, n := &fakeDocker{}, &network{}
	cfg := settings(t)
	cfg.Network, cfg.AttachLimit = n, time.Millisecond
	n.attach = func(ctx context.Context, _ string) error { <-ctx.Done(); return ctx.Err() }
	socket := run(t, cfg, engineOf(t, d))
	if code, text := post(t, socket, "/containers/mine/start", ""); code != 204 || len(d.killed) > 0 {
		t.Errorf("%d %s %q", code, text, d.killed)
	}
}

// TestStartAbandoned checks that a client's disconnect ends the wait and leaves the container running.
func TestStartAbandoned(t *testing.T) {
	d, n := &fakeDocker{}, &network{}
	cfg := settings(t)
	cfg.Network = n
	waiting, ended := make(chan struct{}), make(chan struct{})
	n.attach = func(ctx context.Context, _ string) error {
		close(waiting)
		<-ctx.Done()
		close(ended)
		return ctx.Err()
	}
	client := dial(t, run(t, cfg, engineOf(t, d)))
	say(t, client, "POST /containers/mine/start HTTP/1.1\r\nHost: x\r\n\r\n")
	<-waiting
	client.Close()
	<-ended
	d.mu.Lock()
	defer d.mu.Unlock()
	if len(d.killed) > 0 {
		t.Error("it was killed")
	}
}

// TestUserNamespaces checks that containers in a user namespace get no domain name, with which they would not start.
func TestUserNamespaces(t *testing.T) {
	for security, want := range map[string]string{``: "weave.local", `,"name=userns"`: "", `,"name=rootless"`: ""} {
		d := &fakeDocker{security: security}
		socket := run(t, settings(t), engineOf(t, d))
		post(t, socket, "/v1.41/containers/create?name=web", `{"Image":"reg.example:5000/a/web:1"}`)
		var got struct{ Hostname, Domainname string }
		if err := json.Unmarshal([]byte(d.created[0]), &got); err != nil || got.Hostname != "web" || got.Domainname != want {
			t.Errorf("%s: %+v, %v", security, got, err)
		}
	}
}

// TestCommitCall checks that an image gets its container's entrypoint without the shim.
func TestCommitCall(t *testing.T) {
	d := &fakeDocker{}
	socket := run(t, settings(t), engineOf(t, d))
	for _, tt := range []struct{ name, in, want string }{
		{"mine", ``, `{"Cmd":["a"],"Entrypoint":["x"],"Env":["A=1"]}`},
		{"mine", `null`, `{"Cmd":["a"],"Entrypoint":["x"],"Env":["A=1"]}`},
		{"mine", `{"Labels":{"a":"b"}}`, `{"Cmd":["a"],"Entrypoint":["x"],"Labels":{"a":"b"}}`},
		{"mine", `{"Cmd":["b"]}`, `{"Cmd":["b"],"Entrypoint":["x"]}`},
		{"mine", `{"Entrypoint":["y"]}`, `{"Entrypoint":["y"]}`},
		{"bare", ``, `{"Cmd":["a"],"Entrypoint":[]}`},
		{"other", ``, ``},
		{"other", `{"Cmd": ["b"]}`, `{"Cmd": ["b"]}`},
		{"absent", ``, ``},
	} {
		post(t, socket, "/v1.41/commit?container="+tt.name+"&repo=r", tt.in)
		if got := d.commits[len(d.commits)-1]; got != "application/json"+tt.want {
			t.Errorf("%s %s: got %s", tt.name, tt.in, got)
		}
	}
	client := dial(t, socket)
	say(t, client, "POST /commit?container=mine HTTP/1.1\r\nHost: x\r\n\r\n")
	expect(t, client, "HTTP/1.1 201 ")
	if got := d.commits[len(d.commits)-1]; got != `application/json{"Cmd":["a"],"Entrypoint":["x"],"Env":["A=1"]}` {
		t.Errorf("without a body: got %s", got)
	}
}

func TestExecCall(t *testing.T) {
	d := &fakeDocker{}
	socket := run(t, settings(t), engineOf(t, d))
	for _, tt := range []struct{ name, in, want string }{
		{"mine", `{"Cmd":["ls"],"Big":12345678901234567890}`, `{"Big":12345678901234567890,"Cmd":["/w/w","ls"],"Env":["WEAVE_EXEC=1"]}`},
		{"mine", `{"Env":["A=1"],"cmd":"ls <>"}`, `{"Env":["A=1","WEAVE_EXEC=1"],"cmd":["/w/w","ls <>"]}`},
		{"mine", `{"Cmd":["/w/w","ls"]}`, `{"Cmd":["/w/w","ls"]}`},
		{"other", `{"Cmd": ["ls"]}`, `{"Cmd": ["ls"]}`},
		{"absent", `{"Cmd": ["ls"]}`, `{"Cmd": ["ls"]}`},
		{"mine", `{"Cmd": []}`, `{"Cmd": []}`},
		{"mine", `?`, `?`},
	} {
		post(t, socket, "/v1.41/containers/"+tt.name+"/exec", tt.in)
		if got := d.execs[len(d.execs)-1]; got != tt.want {
			t.Errorf("%s %s: got %s", tt.name, tt.in, got)
		}
	}
}

func TestInspectCall(t *testing.T) {
	cfg := settings(t)
	cfg.RewriteInspect = true
	client := clientOf(run(t, cfg, engineOf(t, &fakeDocker{})))
	for target, want := range map[string]string{
		"/containers/mine/json": `"NetworkSettings":{"Big":12345678901234567890,"GlobalIPv6Address":"fd00::1","GlobalIPv6PrefixLen":108,"IPAddress":"10.32.0.1","IPPrefixLen":12,"MacAddress":"02:00:00:00:00:01","Networks":{` +
			`"bridge":{"Gateway":"172.17.0.1","GlobalIPv6Address":"fd00::1","GlobalIPv6PrefixLen":108,"IPAddress":"10.32.0.1","IPPrefixLen":12,"MacAddress":"02:00:00:00:00:01"},` +
			`"mine":{"IPAddress":"172.18.0.2"}},"Ports":{}}}`,
		"/containers/other/json":  `"NetworkSettings":{"IPAddress":"172.17.0.3"}}`,
		"/v1.18/exec/e/json":      `{"Container":{"Id":"aa11","NetworkSettings":{"GlobalIPv6Address":"fd00::1","GlobalIPv6PrefixLen":108,"IPAddress":"10.32.0.1","IPPrefixLen":12,"MacAddress":"02:00:00:00:00:01"}},"ID":"e"}`,
		"/containers/absent/json": "404 page not found\n",
	} {
		resp, err := client.Get("http://docker" + target)
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		if err != nil || !bytes.HasSuffix(body, []byte(want)) {
			t.Errorf("%s: %v\n%s", target, err, body)
		}
	}
}

// The client is told of labels that have no effect, and the container is created nevertheless.
func TestIgnoredLabels(t *testing.T) {
	socket := run(t, settings(t), engineOf(t, &fakeDocker{}))
	for labels, want := range map[string]string{
		`{"weave.cdir":"10.2.1.1/24"}`: "did you mean weave.cidr?",
		`{"weave":"ture"}`:             "weave does not attach this container: label weave=",
	} {
		code, text := post(t, socket, "/v1.41/containers/create", `{"Image":"reg.example:5000/a/web:1","Labels":`+labels+`}`)
		if code != 201 || !strings.Contains(text, want) {
			t.Errorf("%s: %d %s", labels, code, text)
		}
	}
}
