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

// The first invitation moves running hosts from the clear kernel path to the encrypted one, with the segments that they have. Until then
// they have no WireGuard.
func TestFirstPassword(t *testing.T) {
	for _, by := range []string{"ipsec", "wireguard"} {
		t.Run(by, func(t *testing.T) {
			d := launchOn(t, newPair(t, false), "--open", "--no-restart", "--fastdp-encryption", by)
			segment := *d
			for i, c := range []**lab.Container{&segment.c1, &segment.c2} {
				var err error
				*c, err = d.h[i].NewContainer()
				must(t, err, d.h[i].Do(func() error { return freePort(tunnelPort) }))
				plug(t, d.h[i], *c, fmt.Sprintf("10.2.1.%d/24", i+1))
				connections(t, d.h[i], timeout, "established fastdp")
			}
			d.replies(t)
			segment.replies(t)
			weave(t, d.h[0], "invite")
			for _, h := range d.h {
				connections(t, h, timeout, "established encrypted   fastdp", "shield="+by)
			}
			before := d.wire.now().clear
			for _, in := range []*daemons{d, &segment} {
				in.replies(t)
				in.travelIn(t, by, func(c crossed) int { return c.esp + c.wireguard })
			}
			if n := d.wire.now().clear - before; n > 0 {
				t.Errorf("%d VXLAN packets in clear", n)
			}
			for _, h := range d.h {
				weave(t, h, "reset")
				d.leftNothing(t, h)
			}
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
