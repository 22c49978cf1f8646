package main

import (
	"bytes"
	"context"
	"crypto/ecdh"
	"encoding/base64"
	"io"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/internal/api"
)

// fakeClients is the daemon's side of `weave client`. Some names select its behaviour; see AddClient and RemoveClient.
type fakeClients struct {
	mu    sync.Mutex
	list  []api.ClientStatus
	stall func() // called when a client named "late" has been added
}

func (f *fakeClients) AddClient(ctx context.Context, req api.ClientRequest) (api.ClientConfig, error) {
	addr, prefix := netip.MustParseAddr, netip.MustParsePrefix
	cfg := api.ClientConfig{
		Name: strings.ToLower(req.Name), Addresses: []netip.Addr{addr("10.32.0.5"), addr("fd00::5")}, DNS: addr("10.32.0.1"),
		Domain: "weave.local", MTU: 1280, HostKey: [32]byte{9}, Endpoint: "192.0.2.1:6783", Port: 6783,
		AllowedIPs: []netip.Prefix{prefix("10.32.0.0/12"), prefix("fd00::/64")},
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
		return cfg, api.BadRequest("there is a client " + cfg.Name + " already")
	}
	status := api.ClientStatus{
		Name: cfg.Name, PublicKey: base64.StdEncoding.EncodeToString(req.PublicKey[:]), Addresses: cfg.Addresses, Routes: req.Routes,
		Exit: req.Exit, State: api.ClientOffline, Expires: expiry(req.Lifetime),
	}
	f.mu.Lock()
	f.list = append(f.list, status)
	f.mu.Unlock()
	if cfg.Name == "late" {
		f.stall()
		<-ctx.Done()
	}
	return cfg, nil
}

func expiry(lifetime time.Duration) time.Time {
	if lifetime == 0 {
		return time.Time{}
	}
	return time.Now().Add(lifetime)
}

// change calls edit with the index of a client.
func (f *fakeClients) change(name string, edit func(i int)) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	i := slices.IndexFunc(f.list, func(c api.ClientStatus) bool { return c.Name == name })
	if i < 0 {
		return &api.StatusError{Code: http.StatusNotFound, Text: "there is no client " + name}
	}
	edit(i)
	return nil
}

func (f *fakeClients) RemoveClient(_ context.Context, name string) error {
	if name == "stuck" {
		return api.BadRequest("the disk is full")
	}
	return f.change(name, func(i int) { f.list = slices.Delete(f.list, i, i+1) })
}

func (f *fakeClients) DisableClient(_ context.Context, name string) error {
	return f.change(name, func(i int) { f.list[i].State = api.ClientDisabled })
}

func (f *fakeClients) EnableClient(_ context.Context, name string, lifetime *time.Duration) error {
	return f.change(name, func(i int) {
		if f.list[i].State = api.ClientOffline; lifetime != nil {
			f.list[i].Expires = expiry(*lifetime)
		}
	})
}

func (f *fakeClients) ListClients() []api.ClientStatus {
	f.mu.Lock()
	defer f.mu.Unlock()
	return slices.Clone(f.list)
}

// serveClients serves f to the commands that the test runs.
func serveClients(t *testing.T, f *fakeClients) {
	t.Helper()
	dir, err := os.MkdirTemp("", "weave") // a socket's path is limited
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	t.Setenv("WEAVE_RUN_DIR", dir)
	t.Setenv("WEAVE_STATE_DIR", dir)
	s, err := api.Listen(api.Config{Socket: filepath.Join(dir, api.SocketName)}, api.Backends{Clients: f})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(alongside(t.Context(), func(ctx context.Context) { _ = s.Run(ctx) }))
}

// The file's private key belongs to the public key that the daemon got, both codes hold the file, and only its owner can read them.
func TestClientAddOutputs(t *testing.T) {
	f := &fakeClients{}
	serveClients(t, f)
	t.Chdir(t.TempDir())
	out, err := os.Create("phone.conf")
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	if err := out.Chmod(0o644); err != nil {
		t.Fatal(err)
	}
	var errs strings.Builder
	inv := invocation{stdout: out, stderr: &errs}
	if code := inv.run(t.Context(), strings.Fields("client add phone --qr --png phone.png")); code != 0 {
		t.Fatalf("exit code %d: %s", code, &errs)
	}
	read := func(path string) []byte {
		data, err := os.ReadFile(path)
		if info, _ := os.Stat(path); err != nil || info.Mode().Perm() != 0o600 {
			t.Fatalf("%s: %v, %v", path, info, err)
		}
		return data
	}
	text := string(read("phone.conf"))
	m := regexp.MustCompile(`^\[Interface\]\nPrivateKey = (.*)\n`).FindStringSubmatch(text)
	if m == nil {
		t.Fatalf("no private key in %q", text)
	}
	private, _ := base64.StdEncoding.DecodeString(m[1])
	key, err := ecdh.X25519().NewPrivateKey(private)
	if err != nil || private[0]&7 != 0 || private[31]>>6 != 1 {
		t.Fatalf("%x is no clamped key: %v", private, err)
	}
	if got, want := f.ListClients()[0].PublicKey, base64.StdEncoding.EncodeToString(key.PublicKey().Bytes()); got != want {
		t.Errorf("the daemon got the key %s, want %s", got, want)
	}
	checkModules(t, text, imageModules(t, read("phone.png")))
	checkModules(t, text, blockModules(t, errs.String()[strings.Index(errs.String(), "\x1b"):]))
}

// With standard output on a terminal, the code is drawn unasked, unless the file has no private key.
func TestClientAddOnTerminal(t *testing.T) {
	serveClients(t, &fakeClients{})
	_, terminal := openTerminal(t)
	for args, want := range map[string]bool{"a": true, "b --qr=false": false, "c --public-key CQ" + strings.Repeat("A", 41) + "=": false} {
		var errs strings.Builder
		inv := invocation{stdout: terminal, stderr: &errs}
		code := inv.run(t.Context(), strings.Fields("client add "+args))
		if drawn := strings.HasSuffix(errs.String(), plainColours+"\n"); code != 0 || drawn != want {
			t.Errorf("%s: exit code %d, %q", args, code, &errs)
		}
	}
}

// A client whose configuration is lost does not stay, and neither does its image. The test runs a process, which SIGPIPE could kill.
func TestClientAddWithoutOutput(t *testing.T) {
	f := &fakeClients{}
	serveClients(t, f)
	r, pipe, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	r.Close()
	defer pipe.Close()
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer full.Close()
	for cause, out := range map[string]*os.File{"broken pipe": pipe, "no space left on device": full} {
		image := filepath.Join(t.TempDir(), "phone.png")
		var errs bytes.Buffer
		cmd := exec.Command("weave", "client", "add", "Phone", "--png", image)
		cmd.Stdout, cmd.Stderr = out, &errs
		if err := cmd.Run(); cmd.ProcessState.ExitCode() != codeFailed || !strings.HasSuffix(errs.String(), cause+"\nThe client phone was removed again.\n") {
			t.Errorf("%s: %v, %q", cause, err, &errs)
		}
		if _, err := os.Stat(image); err == nil || len(f.ListClients()) > 0 {
			t.Errorf("%s: the image (%v) or the client (%v) is left", cause, err, f.ListClients())
		}
	}
}

// A client that the daemon adds just as the user gives up is removed.
func TestClientAddInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	f := &fakeClients{stall: cancel}
	serveClients(t, f)
	var errs strings.Builder
	inv := invocation{stdout: io.Discard, stderr: &errs}
	if code := inv.run(ctx, []string{"client", "add", "late"}); code != codeFailed || len(f.ListClients()) > 0 {
		t.Errorf("exit code %d, clients %v: %s", code, f.ListClients(), &errs)
	}
}

func TestClientEndpoint(t *testing.T) {
	for text, want := range map[string]string{
		"vpn.example.com": "vpn.example.com:6783", "vpn.example.com:443": "vpn.example.com:443", "192.0.2.1": "192.0.2.1:6783",
		"2001:db8::1": "[2001:db8::1]:6783", "[2001:db8::1]": "[2001:db8::1]:6783", "[2001:db8::1]:9": "[2001:db8::1]:9",
		"::ffff:192.0.2.1": "192.0.2.1:6783",

		"": "", "a\nPostUp = id": "", "a:1\n": "", "a b": "", "a#b": "", "a:0": "", "a:65536": "", ":443": "", "443": "", "192.0.2.256": "",
		"0.0.0.0": "", "ff02::1": "", "fe80::1%eth0": "", "https://vpn.example.com": "",
	} {
		got := ""
		if e, err := parseClientEndpoint(text); err == nil {
			got, _ = clientFile{endpoint: e}.endpointFor(api.ClientConfig{Port: 6783})
		}
		if got != want {
			t.Errorf("%q: %q, want %q", text, got, want)
		}
	}
}
