package guest

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// Segments are encrypted on the kernel path like the default network, by IPsec or WireGuard.
func TestEncryptedSegment(t *testing.T) {
	for _, by := range []string{"ipsec", "wireguard"} {
		t.Run(by, func(t *testing.T) {
			d := newDaemons(t, false, "--fastdp-encryption", by)
			d.onFast(t)
			for i, c := range []*lab.Container{d.c1, d.c2} {
				weave(t, d.h[i], "detach", fmt.Sprintf("10.2.1.%d/24", i+1), c.Name)
				plug(t, d.h[i], c, fmt.Sprintf("10.2.1.%d/24", i+1))
			}
			d.replies(t)
			d.travelIn(t, by, func(c crossed) int { return c.esp + c.wireguard })
			d.wire.neverClear(t)
		})
	}
}

// plug attaches a container to network 7, as an engine's plugin would.
func plug(t *testing.T, h *lab.Host, c *lab.Container, addr string) {
	t.Helper()
	client := http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", filepath.Join(h.RunDir, "weave-api.sock"))
	}}, Timeout: time.Minute}
	query := url.Values{"target": {c.Path()}, "network": {"7"}, "addr": {addr}}
	reply, err := client.Post("http://weave/attach?"+query.Encode(), "text/plain", strings.NewReader(""))
	must(t, err)
	defer reply.Body.Close()
	if text, _ := io.ReadAll(reply.Body); reply.StatusCode != http.StatusOK {
		t.Fatalf("%s: %s", reply.Status, text)
	}
}
