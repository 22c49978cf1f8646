package plugin

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/runtime"
)

// fakeDriver records its calls.
type fakeDriver struct {
	Driver
	mu    sync.Mutex
	heard []string
	err   error
	hang  chan struct{} // calls block until it is closed, ignoring ctx; nil: they return at once
}

func (f *fakeDriver) hear(ctx context.Context, format string, args ...any) error {
	f.mu.Lock()
	f.heard = append(f.heard, fmt.Sprintf(format, args...))
	err, hang := f.err, f.hang
	f.mu.Unlock()
	if hang != nil {
		<-hang
	}
	return err
}

func (f *fakeDriver) RequestPool(ctx context.Context, r PoolRequest) (Pool, error) {
	return Pool{ID: "p", Subnet: netip.MustParsePrefix("10.32.0.0/12")}, f.hear(ctx, "pool %v %v %v", r.Subnet, r.Range, r.V6)
}

func (f *fakeDriver) RequestAddress(ctx context.Context, pool string, want netip.Addr) (netip.Prefix, error) {
	return netip.MustParsePrefix("10.32.0.1/12"), f.hear(ctx, "address %s %v", pool, want)
}

func (f *fakeDriver) ReleaseAddress(ctx context.Context, pool string, a netip.Addr) error {
	return f.hear(ctx, "release %s %v", pool, a)
}

func (f *fakeDriver) CreateNetwork(ctx context.Context, n Network) error {
	return f.hear(ctx, "network %s %v %v", n.ID, n.Subnets, n.Options)
}

func (f *fakeDriver) CreateEndpoint(ctx context.Context, e Endpoint) (runtime.MAC, error) {
	return runtime.MAC{2, 0, 0, 0, 0, 1}, f.hear(ctx, "endpoint %s %s %v %v", e.Network, e.ID, e.Addresses, e.MAC)
}

func (f *fakeDriver) Join(ctx context.Context, network, id, sandbox string) (Joined, error) {
	return Joined{Move: "veth1", Routes: []netip.Prefix{netip.MustParsePrefix("224.0.0.0/4")}}, f.hear(ctx, "join %s %s %s", network, id, sandbox)
}

func (f *fakeDriver) Leave(ctx context.Context, network, id string) error {
	return f.hear(ctx, "leave %s %s", network, id)
}

// dockerd calls a socket as the engine does.
type dockerd struct {
	t    *testing.T
	http http.Client
}

func serving(t *testing.T, d Driver) dockerd {
	t.Helper()
	path := filepath.Join(t.TempDir(), "plugins", "weavemesh.sock")
	l, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() { ended <- New(d, slog.New(slog.DiscardHandler)).Run(ctx, l) }()
	t.Cleanup(func() {
		cancel()
		if err := <-ended; err != nil {
			t.Error(err)
		}
		if _, err := os.Stat(path); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("the socket outlived its server: %v", err)
		}
	})
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", path)
	}
	return dockerd{t, http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}}
}

func (d dockerd) ask(method, body string) (status int, reply string) {
	d.t.Helper()
	r, err := d.http.Post("http://plugin/"+method, "application/json", bytes.NewBufferString(body))
	if err != nil {
		d.t.Fatal(err)
	}
	defer r.Body.Close()
	text, err := io.ReadAll(r.Body)
	if err != nil {
		d.t.Fatal(err)
	}
	return r.StatusCode, strings.TrimSpace(string(text))
}

// The calls for one container, as dockerd 20.10 sends them.
func TestProtocol(t *testing.T) {
	f := &fakeDriver{}
	d := serving(t, f)
	for _, step := range []struct{ method, body, reply, heard string }{
		{"Plugin.Activate", ``, `{"Implements":["NetworkDriver","IpamDriver"]}`, ""},
		{"NetworkDriver.GetCapabilities", ``, `{"ConnectivityScope":"global","Scope":"local"}`, ""},
		{"IpamDriver.GetDefaultAddressSpaces", ``, `{"GlobalDefaultAddressSpace":"weavemesh","LocalDefaultAddressSpace":"weavemesh"}`, ""},
		{
			"IpamDriver.RequestPool", `{"AddressSpace":"weavemesh","Pool":"","SubPool":"","Options":null,"V6":false}`,
			`{"PoolID":"p","Pool":"10.32.0.0/12","Data":{"com.docker.network.gateway":"10.32.0.0/12"}}`, "pool invalid Prefix invalid Prefix false",
		},
		{
			"IpamDriver.RequestAddress", `{"PoolID":"p","Address":"10.32.9.9","Options":{"RequestAddressType":"com.docker.network.gateway"}}`,
			`{"Address":"10.32.9.9/32"}`, "",
		},
		{
			"NetworkDriver.CreateNetwork",
			`{"NetworkID":"n","Options":{"com.docker.network.enable_ipv6":false,"com.docker.network.internal":true,"com.docker.network.generic":{"a":"b"}},
			"IPv4Data":[{"AddressSpace":"weavemesh","Gateway":"10.32.0.0/12","Pool":"10.32.0.0/12"}],"IPv6Data":[]}`,
			`{}`, "network n [10.32.0.0/12] map[a:b]",
		},
		{
			"NetworkDriver.CreateNetwork", `{"NetworkID":"m","Options":{},"IPv4Data":[{"AddressSpace":"LocalDefault","Pool":"172.18.0.0/16"}]}`,
			`{}`, "network m [172.18.0.0/16] map[]",
		},
		{"IpamDriver.RequestAddress", `{"PoolID":"p","Address":"","Options":null}`, `{"Address":"10.32.0.1/12"}`, "address p invalid IP"},
		{"IpamDriver.RequestAddress", `{"PoolID":"p","Address":"10.32.0.7"}`, `{"Address":"10.32.0.1/12"}`, "address p 10.32.0.7"},
		{
			"NetworkDriver.CreateEndpoint", `{"NetworkID":"n","EndpointID":"e","Interface":{"Address":"10.32.0.1/12","AddressIPv6":"","MacAddress":""},"Options":{}}`,
			`{"Interface":{"Address":"","AddressIPv6":"","MacAddress":"02:00:00:00:00:01"}}`, "endpoint n e [10.32.0.1/12] 00:00:00:00:00:00",
		},
		{
			"NetworkDriver.CreateEndpoint", `{"NetworkID":"n","EndpointID":"e","Interface":{"Address":"10.32.0.1/12","MacAddress":"02:00:00:00:00:07"}}`,
			`{}`, "endpoint n e [10.32.0.1/12] 02:00:00:00:00:07",
		},
		{
			"NetworkDriver.Join", `{"NetworkID":"n","EndpointID":"e","SandboxKey":"/run/docker/netns/1","Options":{}}`,
			`{"InterfaceName":{"SrcName":"veth1","DstPrefix":"ethwe"},"StaticRoutes":[{"Destination":"224.0.0.0/4","RouteType":1}]}`, "join n e /run/docker/netns/1",
		},
		{"NetworkDriver.EndpointOperInfo", `{"NetworkID":"n","EndpointID":"e"}`, `{}`, ""},
		{"NetworkDriver.Leave", `{"NetworkID":"n","EndpointID":"e"}`, `{}`, "leave n e"},
		{"IpamDriver.ReleaseAddress", `{"PoolID":"p","Address":"10.32.0.1"}`, `{}`, "release p 10.32.0.1"},
	} {
		f.heard = nil
		status, reply := d.ask(step.method, step.body)
		if status != http.StatusOK || reply != step.reply {
			t.Errorf("%s: %d %s, want %s", step.method, status, reply, step.reply)
		}
		if want := slices.DeleteFunc([]string{step.heard}, func(s string) bool { return s == "" }); !slices.Equal(f.heard, want) {
			t.Errorf("%s: the driver heard %q, want %q", step.method, f.heard, want)
		}
	}
	if status, _ := d.ask("NetworkDriver.Unheard", `{}`); status != http.StatusNotFound {
		t.Errorf("an unknown method: %d", status)
	}
}

// dockerd gets the reason for a refusal.
func TestRefusals(t *testing.T) {
	f := &fakeDriver{err: errors.New("no more addresses")}
	d := serving(t, f)
	refused := func(method, body, why string) {
		t.Helper()
		_, text := d.ask(method, body)
		var reply struct{ Err, Error string }
		if err := json.Unmarshal([]byte(text), &reply); err != nil || !strings.Contains(reply.Err, why) || reply.Error != reply.Err {
			t.Errorf("%s %s: %s", method, body, text)
		}
	}
	refused("IpamDriver.RequestAddress", `{"PoolID":"p"}`, "no more addresses")
	refused("IpamDriver.RequestAddress", `{"PoolID":"p","Address":"x"}`, `invalid address "x"`)
	refused("IpamDriver.RequestPool", `{"Pool":"10.0.0.0/99"}`, `invalid subnet "10.0.0.0/99"`)
	refused("NetworkDriver.CreateEndpoint", `{"Interface":{"MacAddress":"02:00"}}`, "invalid MAC")
	refused("NetworkDriver.CreateEndpoint", `{}`, "without an interface")
	refused("NetworkDriver.CreateEndpoint", ``, TextAbsent)
	refused("NetworkDriver.Leave", `{`, "unreadable")
}

// A stale socket is replaced. A live socket and a file of another type are not.
func TestSockets(t *testing.T) {
	path := filepath.Join(t.TempDir(), "weavemesh.sock")
	dead, err := net.ListenUnix("unix", &net.UnixAddr{Name: path, Net: "unix"})
	if err != nil {
		t.Fatal(err)
	}
	dead.SetUnlinkOnClose(false)
	if err := RemoveStale(path); err != nil || !Answers(path) {
		t.Errorf("somebody's socket is gone: %v", err)
	}
	dead.Close()
	live, err := Listen(path)
	if err != nil {
		t.Fatal(err)
	}
	if l, err := Listen(path); err == nil || !strings.Contains(err.Error(), "another network driver answers") {
		t.Errorf("%v, %v", l, err)
	}
	live.Close()
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := Listen(path); err == nil || !strings.Contains(err.Error(), "not a socket") {
		t.Error(err)
	}
}

// On a busy host a call ends late instead of failing. dockerd gets an answer even if the driver ignores its deadline.
func TestBusyDriver(t *testing.T) {
	for _, method := range []string{"IpamDriver.RequestPool", "IpamDriver.RequestAddress", "NetworkDriver.CreateNetwork", "NetworkDriver.CreateEndpoint", "NetworkDriver.Leave"} {
		for takes, fails := range map[time.Duration]bool{20 * time.Second: false, time.Minute: true} {
			synctest.Test(t, func(t *testing.T) {
				f, w, refused := &fakeDriver{hang: make(chan struct{})}, httptest.NewRecorder(), false
				time.AfterFunc(takes, func() { close(f.hang) })
				s, began := New(f, slog.New(slog.DiscardHandler)), time.Now()
				s.Refused = func() { refused = true }
				s.routes().ServeHTTP(w, httptest.NewRequest("POST", "/"+method, strings.NewReader(`{"Interface":{}}`)))
				if took := time.Since(began); strings.Contains(w.Body.String(), TextSlow) != fails || refused != fails || took > Timeout {
					t.Errorf("%s that takes %v: after %v %s", method, takes, took, w.Body)
				}
				s.calls.Wait()
			})
		}
	}
}

// --ipam-opt is refused, unless it is another tool's. --driver-opt is only logged, because dockerd sends it again whenever the container starts.
func TestUsersOptions(t *testing.T) {
	var log strings.Builder
	routes := New(&fakeDriver{}, slog.New(slog.NewTextHandler(&log, nil))).routes()
	for _, c := range []struct{ method, body, reply, logged string }{
		{"IpamDriver.RequestPool", `{"Options":{"com.docker.network.ipam.serial":"true"}}`, `"PoolID"`, ""},
		{"NetworkDriver.CreateEndpoint", `{"Interface":{},"Options":{"com.docker.network.portmap":[]}}`, "MacAddress", ""},
		{"NetworkDriver.CreateEndpoint", `{"Interface":{},"Options":{"mtu":"1200"}}`, "MacAddress", "options=mtu"},
		{"NetworkDriver.CreateEndpoint", `{"Interface":{},"Options":{"com.example.port":"x"}}`, "MacAddress", "options=com.example.port"},
		{"IpamDriver.RequestPool", `{"Options":{"com.example.owner":"x"}}`, `"PoolID"`, "options=com.example.owner"},
		{"IpamDriver.RequestPool", `{"Options":{"com.example.owner":"x","size":"24"}}`, "leave out --ipam-opt size", "refused"},
	} {
		w := httptest.NewRecorder()
		routes.ServeHTTP(w, httptest.NewRequest("POST", "/"+c.method, strings.NewReader(c.body)))
		if got := log.String(); !strings.Contains(w.Body.String(), c.reply) || !strings.Contains(got, c.logged) || c.logged == "" && got != "" {
			t.Errorf("%s: %s, logged %s", c.body, w.Body, got)
		}
	}
}
