package discovery

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/client"

	"weave.example/weave/runtime"
)

var (
	front = &Network{ID: strings.Repeat("f", 64), Name: "front", Subnets: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}}
	back  = &Network{ID: strings.Repeat("e", 64), Name: "back", Labels: map[string]string{"tier": "data"}}
)

// running returns a container whose ID repeats a digit.
func running(digit, name string, health runtime.Health, labels ...string) *Container {
	c := &Container{
		ID: strings.Repeat(digit, 64), Name: name, Image: "docker.io/library/nginx:1", Labels: map[string]string{}, Exposed: []string{"80/tcp"},
		Started: time.Unix(1e9, 0), Health: health,
		Interfaces: []Interface{{Network: front, MAC: runtime.MAC{2, 0, 0, 0, 0, 1}, IPv4: netip.MustParsePrefix("10.1.0." + digit + "/16")}},
	}
	for _, label := range labels {
		key, value, _ := strings.Cut(label, "=")
		c.Labels[key] = value
	}
	return c
}

func listingOf(all ...*Container) *Listing {
	return &Listing{Containers: all, Networks: []*Network{front, back}}
}

func sample() *Listing {
	db := running("3", "db", runtime.Paused, "tier=data")
	db.Image = "postgres"
	db.Exposed = []string{"53/udp", "5432/tcp"}
	db.Interfaces = []Interface{{Network: back, IPv6: netip.MustParsePrefix("fd00::3/64")}}
	return listingOf(running("1", "web", runtime.Healthy, "app=shop", "tier=front"), running("2", "web", runtime.Unchecked, "app=blog"), db)
}

// A served is a Server with clients.
type served struct {
	*Server
	docker *client.Client
	http   *http.Client
	stop   context.CancelFunc
}

func serve(t *testing.T, first *Listing) served {
	t.Helper()
	dir := filepath.Join(t.TempDir(), "d")
	l, err := Listen(dir)
	if err != nil {
		t.Fatal(err)
	}
	path := filepath.Join(dir, SocketName)
	ctx, stop := context.WithCancel(t.Context())
	s := served{Server: NewServer("9.9.9", first), stop: stop}
	var serving sync.WaitGroup
	serving.Go(func() {
		if err := s.Serve(ctx, l, slog.New(slog.DiscardHandler)); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(serving.Wait)
	s.docker, err = client.New(client.WithHost("unix://" + path))
	if err != nil {
		t.Fatal(err)
	}
	dial := func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", path) }
	s.http = &http.Client{Transport: &http.Transport{DialContext: dial}}
	return s
}

func (s served) request(t *testing.T, method, path string) (status int, body string) {
	t.Helper()
	req, _ := http.NewRequest(method, "http://docker"+path, nil)
	resp, err := s.http.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, strings.TrimSpace(string(text))
}

func TestDockersClient(t *testing.T) {
	s := serve(t, sample())
	ctx := t.Context()
	if v, err := s.docker.ServerVersion(ctx, client.ServerVersionOptions{}); err != nil || v.Version != "9.9.9" {
		t.Errorf("the version is %+v, %v", v, err)
	}
	list, err := s.docker.ContainerList(ctx, client.ContainerListOptions{All: true, Limit: 2})
	if err != nil || len(list.Items) != 2 {
		t.Fatalf("got %+v, %v; want two containers", list, err)
	}
	c := list.Items[0]
	if got := fmt.Sprintln(c.Names, c.State, c.Ports[0].PrivatePort, c.NetworkSettings.Networks["front"].IPAddress); got != "[/web] running 80 10.1.0.1\n" ||
		!strings.HasSuffix(c.Status, "years (healthy)") {
		t.Errorf("the first container is %s with the status %q", got, c.Status)
	}
	for _, word := range []string{"db", "333", strings.Repeat("3", 64)} {
		got, err := s.docker.ContainerInspect(ctx, word, client.ContainerInspectOptions{})
		if in := got.Container; err != nil || !in.State.Paused || in.State.Health.Status != "unhealthy" || len(in.NetworkSettings.Ports) != 2 ||
			in.NetworkSettings.Networks["back"].GlobalIPv6Address.String() != "fd00::3" {
			t.Errorf("%s is %s, %v", word, got.Raw, err)
		}
	}
	if _, err := s.docker.ContainerInspect(ctx, "web", client.ContainerInspectOptions{}); !errdefs.IsInvalidArgument(err) {
		t.Errorf("a name of two containers gives %v", err)
	}
	if _, err := s.docker.ContainerInspect(ctx, "none", client.ContainerInspectOptions{}); !errdefs.IsNotFound(err) {
		t.Errorf("an unknown name gives %v", err)
	}
	nets, err := s.docker.NetworkList(ctx, client.NetworkListOptions{Filters: client.Filters{}.Add("label", "tier")})
	if err != nil || len(nets.Items) != 1 || nets.Items[0].Name != "back" {
		t.Errorf("the networks are %+v, %v", nets, err)
	}
	if got, err := s.docker.NetworkInspect(ctx, "front", client.NetworkInspectOptions{}); err != nil || got.Network.IPAM.Config[0].Subnet != front.Subnets[0] {
		t.Errorf("the network is %s, %v", got.Raw, err)
	}
}

// An inspection has these fields and no others.
func TestGoldenInspection(t *testing.T) {
	want := `{"Id":"` + strings.Repeat("2", 64) + `","Name":"/web","Created":"2001-09-09T01:46:40Z",` +
		`"State":{"Status":"running","Running":true,"Paused":false,"StartedAt":"2001-09-09T01:46:40Z"},"HostConfig":{"NetworkMode":"front"},` +
		`"Config":{"Image":"docker.io/library/nginx:1","Labels":{"app":"blog"},"ExposedPorts":{"80/tcp":{}}},` +
		`"NetworkSettings":{"Ports":{"80/tcp":null},"Networks":{"front":{"NetworkID":"` + front.ID + `","MacAddress":"02:00:00:00:00:01",` +
		`"IPAddress":"10.1.0.2","IPPrefixLen":16,"GlobalIPv6Address":"","GlobalIPv6PrefixLen":0}}}}`
	if _, got := serve(t, sample()).request(t, "GET", "/v1.24/containers/22/json"); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

func TestRefusals(t *testing.T) {
	s := serve(t, sample())
	for request, want := range map[string]string{
		"POST /v1.44/containers/create":             "405 read-only",
		"POST /containers/db/json":                  "405 read-only",
		"DELETE /networks/front":                    "405 read-only",
		"GET /v1.44/containers/db/logs":             "403 Use the engine's own socket",
		"GET /containers/db/archive?path=/":         "403 Use the engine's own socket",
		"GET /info":                                 "403 Use the engine's own socket",
		"GET /events?since=1":                       "400 no past events",
		"GET /containers/json?limit=x":              "400 should be a number",
		"GET /containers/json?filters=x":            "400 should be JSON",
		`GET /networks?filters={"dangling":["1"]}`:  "400 cannot apply the filter",
		`GET /events?filters={"volume":{"a":true}}`: "400 cannot apply the filter",
		"GET /networks/none":                        "404 not found",
	} {
		method, path, _ := strings.Cut(request, " ")
		code, text, _ := strings.Cut(want, " ")
		if status, body := s.request(t, method, path); fmt.Sprint(status) != code || !strings.HasPrefix(body, `{"message":`) || !strings.Contains(body, text) {
			t.Errorf("%s: got %d %s, want %s", request, status, body, want)
		}
	}
}

var filterCases = map[string]string{ // the first digits of the IDs, or a part of the error
	``:                                     "123",
	`{}`:                                   "123",
	`{"name":["^/web$"]}`:                  "12",
	`{"name":{"^d":true,"none":true}}`:     "3",
	`{"id":["22"]}`:                        "2",
	`{"label":["app"]}`:                    "12",
	`{"label":["app","tier=front"]}`:       "1",
	`{"label":["app="]}`:                   "",
	`{"label":["tier"],"name":["web"]}`:    "1",
	`{"status":["paused","exited"]}`:       "3",
	`{"health":["healthy","none"]}`:        "12",
	`{"network":["back"]}`:                 "3",
	`{"network":["ffff"]}`:                 "12",
	`{"ancestor":["nginx"]}`:               "12",
	`{"ancestor":["postgres:latest"]}`:     "3",
	`{"ancestor":["nginx:2","postgr"]}`:    "",
	`{"expose":["80"]}`:                    "12",
	`{"expose":["53"]}`:                    "",
	`{"expose":["1-100/udp"]}`:             "3",
	`{"expose":["http"]}`:                  "should look like 80",
	`{"status":["up"]}`:                    "should be one of created",
	`{"name":["("]}`:                       "regular expression",
	`{"volume":["data"],"label":["tier"]}`: "it has ancestor, expose",
}

func TestFilters(t *testing.T) {
	for text, want := range filterCases {
		wanted, err := parseFilters(text, containerFilters)
		if err != nil {
			if len(want) <= 3 || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want %q", text, err, want)
			}
			continue
		}
		got := ""
		for _, c := range sample().Containers {
			if wanted(c) {
				got += c.ID[:1]
			}
		}
		if got != want {
			t.Errorf("%s: got %q, want %q", text, got, want)
		}
	}
}

func FuzzFilters(f *testing.F) {
	for text := range filterCases {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		wanted, err := parseFilters(text, containerFilters)
		if (wanted == nil) == (err == nil) {
			t.Fatalf("got a test: %v, and the error %v", wanted != nil, err)
		}
		if err == nil {
			_ = slices.IndexFunc(sample().Containers, wanted)
		}
	})
}

func TestChanges(t *testing.T) {
	s := NewServer("", sample())
	was := s.listing.Load()
	moved := running("2", "web", runtime.Unchecked, "app=blog")
	moved.Exposed = nil
	s.Publish(listingOf(running("1", "web", runtime.Unhealthy, "app=shop", "tier=front"), moved, running("4", "new", runtime.Starting)))
	now := s.listing.Load()
	var got []string
	for _, e := range changes(was, now) {
		got = append(got, e.ID[:1]+" "+e.action)
	}
	if want := []string{"3 die", "1 health_status: unhealthy", "2 start", "4 start"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	s.Publish(sample())
	if got := changes(was, s.listing.Load()); got != nil {
		t.Errorf("equal listings differ in %+v", got)
	}
}

// A client gets the events that it asks for, also those between its list and its subscription.
func TestEvents(t *testing.T) {
	s := serve(t, listingOf())
	if _, err := s.docker.ContainerList(t.Context(), client.ContainerListOptions{}); err != nil {
		t.Fatal(err)
	}
	s.Publish(listingOf(running("1", "web", runtime.Starting, "app=shop"), running("2", "other", runtime.Unchecked)))
	stream := s.docker.Events(t.Context(), client.EventsListOptions{Filters: client.Filters{}.Add("type", "container").Add("label", "app")})
	expect := func(want string) {
		t.Helper()
		select {
		case e := <-stream.Messages:
			if string(e.Action) != want || e.Actor.Attributes["name"] != "web" || e.Actor.Attributes["app"] != "shop" {
				t.Fatalf("got %+v, want %s", e, want)
			}
		case err := <-stream.Err:
			t.Fatalf("got %v, want %s", err, want)
		case <-time.After(10 * time.Second):
			t.Fatalf("got no %s", want)
		}
	}
	expect("start")
	s.Publish(listingOf(running("1", "web", runtime.Healthy, "app=shop")))
	expect("health_status: healthy")
	s.Publish(listingOf())
	expect("die")
	s.stop()
	if err := <-stream.Err; err == nil {
		t.Error("the stream goes on after the stop")
	}
}

// A server that stops lets a proxy finish its inspections, and begins no other pass.
func TestStopFinishesPass(t *testing.T) {
	s := serve(t, sample())
	s.asked.Store(new(time.Now().Add(time.Hour))) // however slow this test is
	s.stop()
	if status, body := s.request(t, "GET", "/containers/json"); status != http.StatusServiceUnavailable {
		t.Errorf("a list gives %d %s", status, body)
	}
	if status, body := s.request(t, "GET", "/containers/db/json"); status != http.StatusOK {
		t.Errorf("an inspection gives %d %s", status, body)
	}
}

// The directory stays the same file from before the first start until Remove. Only its mounts let other users in.
func TestDirectoryLasts(t *testing.T) {
	run := t.TempDir()
	dir := filepath.Join(run, "discovery")
	if err := os.Mkdir(dir, 0o700); err != nil { // as an engine does for a mount
		t.Fatal(err)
	}
	mounted, _ := os.Stat(dir)
	for range 2 {
		l, err := Listen(dir)
		if err != nil {
			t.Fatal(err)
		}
		l.SetUnlinkOnClose(false) // as after a crash
		l.Close()
		if now, err := os.Stat(dir); err != nil || !os.SameFile(now, mounted) {
			t.Fatalf("the directory is another one: %v", err)
		}
	}
	for path, want := range map[string]os.FileMode{dir + "/" + SocketName: 0o666, dir: 0o755, dir + "/..": 0o700} {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: got %v, %v; want the mode %v", path, info, err, want)
		}
	}
	err := Remove(dir)
	if left, _ := os.ReadDir(run); err != nil || len(left) > 0 {
		t.Errorf("Remove leaves %v: %v", left, err)
	}
	if err := os.WriteFile(dir, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Listen(dir); err == nil || !strings.Contains(err.Error(), "in the way") {
		t.Errorf("a file in its place gives %v", err)
	}
}
