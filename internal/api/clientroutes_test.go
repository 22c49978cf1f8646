package api

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// fakeClients records the calls of Clients.
type fakeClients struct {
	mu      sync.Mutex
	config  ClientConfig
	request ClientRequest
	calls   []string
}

func (f *fakeClients) AddClient(_ context.Context, req ClientRequest) (ClientConfig, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.request = req
	return f.config, nil
}

func (f *fakeClients) record(words ...any) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.calls = append(f.calls, strings.TrimSpace(fmt.Sprintln(words...)))
	return nil
}

func (f *fakeClients) RemoveClient(_ context.Context, name string) error {
	return f.record("remove", name)
}

func (f *fakeClients) DisableClient(_ context.Context, name string) error {
	return f.record("disable", name)
}

func (f *fakeClients) EnableClient(_ context.Context, name string, lifetime *time.Duration) error {
	return f.record("enable", name, lifetime)
}

func (f *fakeClients) ListClients() []ClientStatus { return nil }

func TestClientRoutes(t *testing.T) {
	prefix, ctx := netip.MustParsePrefix, t.Context()
	f := &fakeClients{config: ClientConfig{
		Name: "phone", Addresses: []netip.Addr{netip.MustParseAddr("10.32.0.5")}, MTU: 1280, HostKey: [32]byte{1, 31: 2},
		Endpoint: "192.0.2.1:6783", Port: 6783, AllowedIPs: []netip.Prefix{prefix("10.32.0.0/12")}, Warnings: []string{"careful"},
	}}
	c, s := serve(t, newFakeNode(), Backends{Clients: f})
	for _, req := range []ClientRequest{
		{Name: "Phone", PublicKey: [32]byte{9}},
		{
			Name: "office", PublicKey: [32]byte{9}, Subnet: prefix("10.40.0.0/24"), Exit: true, Lifetime: 720 * time.Hour,
			Routes: []netip.Prefix{prefix("192.168.7.0/24"), prefix("fd07::/64")},
		},
	} {
		cfg, err := c.AddClient(ctx, req)
		if err != nil || !reflect.DeepEqual(cfg, f.config) || !reflect.DeepEqual(f.request, req) {
			t.Errorf("%+v arrived as %+v and gave %+v, %v", req, f.request, cfg, err)
		}
	}
	for _, err := range []error{
		c.DisableClient(ctx, "a/b"), c.EnableClient(ctx, "a", nil), c.EnableClient(ctx, "a", new(time.Duration)),
		c.EnableClient(ctx, "a", new(time.Hour)), c.RemoveClient(ctx, ".."),
	} {
		if err != nil {
			t.Error(err)
		}
	}
	if want := []string{"disable a/b", "enable a <nil>", "enable a 0s", "enable a 1h0m0s", "remove .."}; !slices.Equal(f.calls, want) {
		t.Errorf("calls %q, want %q", f.calls, want)
	}
	if text, err := c.get(ctx, "/client"); err != nil || text != "[]\n" {
		t.Errorf("without clients: %q, %v", text, err)
	}

	wantStatus(t, c.RemoveClient(ctx, ""), http.StatusBadRequest, "name is missing")
	wantStatus(t, c.EnableClient(ctx, "a", new(-time.Hour)), http.StatusBadRequest, "invalid time")
	for _, bad := range [][3]string{
		{"name", "", "name is missing"},
		{"public-key", "CQ==", "44 characters"},
		{"public-key", strings.Repeat("A", 43) + "=", "no private key"},
		{"public-key", "AQ" + strings.Repeat("A", 41) + "=", "no private key"},
		{"exit", "maybe", "true or false"},
		{"subnet", "10.40.0.0", "invalid subnet"},
		{"route", "192.168.7.1/24", "an address in 192.168.7.0/24"},
		{"route", "::ffff:10.0.0.0/104", "invalid subnet"},
		{"expires", "soon", "invalid time"},
	} {
		form := url.Values{"name": {"a"}, "public-key": {"CQ" + strings.Repeat("A", 41) + "="}}
		form.Set(bad[0], bad[1])
		wantStatus(t, errorOf(c.post(ctx, "/client", form)), http.StatusBadRequest, bad[2])
	}

	for _, addr := range s.Addrs()[1:] {
		for method, want := range map[string]int{"GET": 404, "POST": 403, "DELETE": 403} {
			if code, _ := request(t, method, "http://"+addr.String()+"/client?name=a"); code != want {
				t.Errorf("%s on a read-only address: %d, want %d", method, code, want)
			}
		}
	}
}

func TestParseLifetime(t *testing.T) {
	const day = 24 * time.Hour
	for text, want := range map[string]time.Duration{
		"never": 0, "90s": 90 * time.Second, "1h30m": 90 * time.Minute, "30d": 30 * day, "2w": 14 * day, "1.5d": 36 * time.Hour,
		"1w1d12h": 8*day + 12*time.Hour,
	} {
		if got, err := ParseLifetime(text); err != nil || got != want {
			t.Errorf("%q: %v, %v, want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "0", "0d", "30", "d", "-1h", "1d-1h", "500ms", "1y", "1d1w", "1..2d", "30d\n", "99999w", "15250w2000h"} {
		if got, err := ParseLifetime(text); err == nil {
			t.Errorf("%q: %v, want an error", text, got)
		}
	}
}

func FuzzParseLifetime(f *testing.F) {
	for _, text := range []string{"never", "90s", "1w1.5d12h", "15250w2000h"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		d, err := ParseLifetime(text)
		if err != nil {
			return
		}
		if again, err := ParseLifetime(formatLifetime(d)); err != nil || again != d || (d == 0) != (text == "never") {
			t.Errorf("%q is %v, which is read as %v, %v", text, d, again, err)
		}
	})
}

func TestRenderClients(t *testing.T) {
	now, addr := time.Unix(1e9, 0), netip.MustParseAddr
	got := RenderClients([]ClientStatus{
		{
			Name: "office", Addresses: []netip.Addr{addr("10.32.0.6")}, State: ClientUnusable, Fault: "taken\nby \x1b[2J", Exit: true,
			Routes: []netip.Prefix{netip.MustParsePrefix("192.168.7.0/24"), netip.MustParsePrefix("fd07::/64")},
		},
		{Name: "old", State: ClientExpired, Host: "a\tb\xff", LastHandshake: now.Add(time.Second), Expires: now.Add(-3 * time.Hour), Sent: 1<<64 - 1},
		{
			Name: "phone", Addresses: []netip.Addr{addr("10.32.0.5"), addr("fd00::5")}, State: ClientConnected, Host: "host1",
			Endpoint: "192.0.2.7:4000", LastHandshake: now.Add(-12 * time.Second), Received: 1536, Sent: 1<<20 - 1,
			Expires: now.Add(720*time.Hour - time.Minute),
		},
	}, now)
	const want = `NAME    ADDRESS    STATE      HOST      ENDPOINT        HANDSHAKE  RECEIVED  SENT      EXPIRES
office  10.32.0.6  unusable   -         -               -          0 B       0 B       -
    routes: 192.168.7.0/24, fd07::/64; exit: reaches the outside through its host
    taken\nby \u001b[2J
old     -          expired    a\tb\xff  -               0s ago     0 B       16.0 EiB  3h ago
phone   10.32.0.5  connected  host1     192.0.2.7:4000  12s ago    1.5 KiB   1.0 MiB   in 30d
`
	if got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}
