package cli

import (
	"context"
	"crypto/ecdh"
	"encoding/base64"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"weave.example/weave/cmd/weave/cli/clitest"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/view/console"
	"weave.example/weave/internal/view/console/consoletest"
)

// The file's private key belongs to the public key that the daemon got, both codes hold the file, and only its owner can read them.
func TestClientAddOutputs(t *testing.T) {
	f := &clitest.Clients{}
	clitest.ServeClients(t, f)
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
	inv := testInvocation(out, &errs)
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
	clitest.ServeClients(t, &clitest.Clients{})
	_, terminal := consoletest.Terminal(t)
	for args, want := range map[string]bool{"a": true, "b --qr=false": false, "c --public-key CQ" + strings.Repeat("A", 41) + "=": false} {
		var errs strings.Builder
		inv := testInvocation(terminal, &errs)
		code := inv.run(t.Context(), strings.Fields("client add "+args))
		if drawn := strings.HasSuffix(errs.String(), plainColours+"\n"); code != 0 || drawn != want {
			t.Errorf("%s: exit code %d, %q", args, code, &errs)
		}
	}
}

// A client that the daemon adds just as the user gives up is removed.
func TestClientAddInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	f := &clitest.Clients{Stall: cancel}
	clitest.ServeClients(t, f)
	var errs strings.Builder
	inv := testInvocation(io.Discard, &errs)
	if code := inv.run(ctx, []string{"client", "add", "late"}); code != console.CodeFailed || len(f.ListClients()) > 0 {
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
