package lab_test

import (
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
)

const wgFile = `# a comment
[Interface]
PrivateKey = %s
ListenPort = 51820
Address = %s
DNS = 10.5.0.53, example.test
MTU = 1280

[Peer]
PublicKey = %s
AllowedIPs = %s
Endpoint = %s:51820
PersistentKeepalive = 25
`

func wgKeys(t *testing.T) (private, public string) {
	t.Helper()
	key, err := ecdh.X25519().GenerateKey(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return base64.StdEncoding.EncodeToString(key.Bytes()), base64.StdEncoding.EncodeToString(key.PublicKey().Bytes())
}

func TestWGConfigIsStrict(t *testing.T) {
	private, public := wgKeys(t)
	good := fmt.Sprintf(wgFile, private, "10.5.0.1/32", public, "10.5.0.0/24", "[fd99::1]")
	if _, err := lab.ParseWGConfig(good); err != nil {
		t.Fatal(err)
	}
	for _, edit := range [][2]string{
		{"MTU = 1280", "Table = off"},
		{"MTU = 1280", "PostUp = true"},
		{"MTU = 1280", "MTU = 70000"},
		{"MTU = 1280", "Endpoint = 10.99.0.1:1"},
		{"PersistentKeepalive = 25", "Endpoint = 10.99.0.1:1"},
		{"PersistentKeepalive = 25", "[Peer]"},
		{"# a comment", "a note"},
		{"[fd99::1]", "fd99::1"},
		{"10.5.0.0/24", "10.5.0.0/24,"},
		{"10.5.0.53", "invalid IP"},
		{public, public[4:]},
		{"PublicKey", "# PublicKey"},
	} {
		if _, err := lab.ParseWGConfig(strings.Replace(good, edit[0], edit[1], 1)); err == nil {
			t.Errorf("%q is accepted in place of %q", edit[1], edit[0])
		}
	}
}

// A device behind NAT with default routes into its tunnel reaches a host's tunnel, also after roaming.
func TestTunnel(t *testing.T) {
	if f, err := os.OpenFile("/dev/net/tun", os.O_RDWR, 0); err != nil {
		skip.Because(t, err)
	} else {
		f.Close()
	}
	l := newLab(t, lab.Config{Hosts: 1})
	d, err := l.NewDeviceBehindNAT()
	must(t, err)
	h := l.Hosts[0]
	hostKey, hostPublic := wgKeys(t)
	deviceKey, devicePublic := wgKeys(t)
	server, err := lab.ParseWGConfig(fmt.Sprintf(wgFile, hostKey, "10.5.0.1/32, fd05::1/128", devicePublic, "10.5.0.2/32, fd05::2/128", d.IP))
	must(t, err)
	server.Endpoint, server.Keepalive = "", 0
	client, err := lab.ParseWGConfig(fmt.Sprintf(wgFile, deviceKey, "10.5.0.2/32, fd05::2/128", hostPublic, "0.0.0.0/0, ::/0", h.IP))
	must(t, err)
	far, err := h.StartTunnel(server)
	must(t, err)
	defer far.Close()
	for range 2 {
		near, err := d.StartTunnel(client)
		must(t, err)
		for _, addr := range []string{"10.5.0.1", "fd05::1"} {
			must(t, lab.Eventually(20*time.Second, func() error {
				_, err := d.Ping(addr, 1200, time.Second)
				return err
			}))
			must(t, d.Roam())
		}
		must(t, near.Close())
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
