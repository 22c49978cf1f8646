package clitest

import (
	"context"
	"encoding/base64"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/server"
	"weave.example/weave/internal/util/wait"
)

// Clients is the daemon's side of `weave client`. Some names select its behaviour; see AddClient and RemoveClient.
type Clients struct {
	mu    sync.Mutex
	list  []api.ClientStatus
	Stall func() // called when a client named "late" has been added
}

// Operations returns the operations on clients.
func (f *Clients) Operations() []api.Handler {
	return []api.Handler{
		api.AddClient.By(f.AddClient), api.Action(api.RemoveClient, f.RemoveClient), api.Action(api.DisableClient, f.DisableClient),
		api.Action(api.EnableClient, f.EnableClient), api.Value(api.ListClients, f.ListClients),
	}
}

// AddClient is the daemon's operation of that name. It ignores the networks.
func (f *Clients) AddClient(ctx context.Context, req api.ClientRequest) (api.ClientConfig, error) {
	addr, prefix := netip.MustParseAddr, netip.MustParsePrefix
	cfg := api.ClientConfig{
		Name: strings.ToLower(req.Name), Addresses: []netip.Addr{addr("10.32.0.5"), addr("fd00::5")}, DNS: addr("10.32.0.1"),
		Domain: "weave.local", MTU: 1280, HostKey: [32]byte{9}, Endpoint: "192.0.2.1:6783", Port: 6783,
		ClientAccess: api.ClientAccess{AllowedIPs: []netip.Prefix{prefix("10.32.0.0/12"), prefix("fd00::/64")}},
	}
	switch cfg.Name {
	case "waiting":
		<-ctx.Done()
		return cfg, ctx.Err()
	case "nowhere", "stuck":
		cfg.Endpoint = ""
	case "six":
		cfg.Endpoint = "[2001:db8::1]:6783"
	case "home":
		cfg.Endpoint, cfg.Warnings = "192.168.1.2:6783", []string{"no password"}
	}
	if f.change(cfg.Name, func(int) {}) == nil {
		return cfg, api.Invalid("there is a client " + cfg.Name + " already")
	}
	status := api.ClientStatus{
		Name: cfg.Name, PublicKey: base64.StdEncoding.EncodeToString(req.PublicKey[:]), Addresses: cfg.Addresses, Routes: req.Routes,
		Exit: req.Exit, State: api.ClientOffline, Expires: expiry(req.Lifetime),
	}
	f.mu.Lock()
	f.list = append(f.list, status)
	f.mu.Unlock()
	if cfg.Name == "late" {
		f.Stall()
		<-ctx.Done()
	}
	return cfg, nil
}

func expiry(lifetime api.Lifetime) time.Time {
	if lifetime == 0 {
		return time.Time{}
	}
	return time.Now().Add(time.Duration(lifetime))
}

// change calls edit with the index of a client.
func (f *Clients) change(name string, edit func(i int)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := slices.IndexFunc(f.list, func(c api.ClientStatus) bool { return c.Name == name })
	if i < 0 {
		return &api.Error{Kind: api.KindNotFound, Text: "there is no client " + name}
	}
	edit(i)
	return nil
}

// RemoveClient is the daemon's operation of that name.
func (f *Clients) RemoveClient(_ context.Context, q api.ClientName) error {
	if q.Name == "stuck" {
		return api.Invalid("the disk is full")
	}
	return f.change(q.Name, func(i int) { f.list = slices.Delete(f.list, i, i+1) })
}

// DisableClient is the daemon's operation of that name.
func (f *Clients) DisableClient(_ context.Context, q api.ClientName) error {
	return f.change(q.Name, func(i int) { f.list[i].State = api.ClientDisabled })
}

// EnableClient is the daemon's operation of that name.
func (f *Clients) EnableClient(_ context.Context, q api.EnableRequest) error {
	return f.change(q.Name, func(i int) {
		if f.list[i].State = api.ClientOffline; q.Lifetime != nil {
			f.list[i].Expires = expiry(*q.Lifetime)
		}
	})
}

// ListClients is the daemon's operation of that name.
func (f *Clients) ListClients() []api.ClientStatus {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]api.ClientStatus{}, f.list...)
}

// ServeClients serves f to the commands that the test runs.
func ServeClients(t *testing.T, f *Clients) {
	t.Helper()
	Serve(t, f.Operations()...)
}

// Serve is like ServeClients, for any operations.
func Serve(t *testing.T, operations ...api.Handler) {
	t.Helper()
	dir, err := os.MkdirTemp("", "weave") // a socket's path is limited
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	t.Setenv("WEAVE_RUN_DIR", dir)
	t.Setenv("WEAVE_STATE_DIR", dir)
	s, err := server.Listen(server.Config{Socket: filepath.Join(dir, api.SocketName)}, operations)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(wait.Alongside(t.Context(), func(ctx context.Context) { _ = s.Run(ctx) }))
}
