package docker

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"testing"

	"github.com/moby/moby/api/types/network"

	"weave.example/weave/runtime"
)

// IPv6 clients are led to a port only where Docker's bridge with IPv6 would do so.
func TestPublishedForIPv6(t *testing.T) {
	const v4, v6 = `{"HostIp":"0.0.0.0","HostPort":"81"}`, `{"HostIp":"::","HostPort":"82"}`
	for name, c := range map[string]struct{ asked, bound, want string }{
		"all addresses":          {`{}`, v4 + "," + v6, "[[::]:82]"},
		"without Docker's proxy": {`{}`, v4, "[[::]:81]"},
		"beside one for IPv4":    {v4 + `,{"HostPort":"83"}`, v4 + `,{"HostIp":"0.0.0.0","HostPort":"83"}`, "[[::]:83]"},
		"all of IPv4":            {v4, v4, "[]"},
		"the bridge's default":   {`{}`, `{"HostIp":"127.0.0.1","HostPort":"81"}`, "[]"},
		"loopback":               {`{"HostIp":"::1"}`, `{"HostIp":"::1","HostPort":"81"}`, "[]"},
		"one address":            {`{"HostIp":"fd99::1"}`, `{"HostIp":"fd99::1","HostPort":"81"}`, "[[fd99::1]:81]"},
		"only exposed":           {``, ``, "[]"},
	} {
		var asked, bound network.PortMap
		read := func(list string, to *network.PortMap) error {
			return json.Unmarshal([]byte(`{"80/tcp":[`+list+`]}`), to)
		}
		if err := errors.Join(read(c.asked, &asked), read(c.bound, &bound)); err != nil {
			t.Fatal(err)
		}
		var got []netip.AddrPort
		for _, f := range runtime.GatewayForwardings(runtime.OutletSubnet6().Addr(), published(bound, asked)) {
			got = append(got, f.At)
		}
		if fmt.Sprint(got) != c.want {
			t.Errorf("%s: got %v, want %s", name, got, c.want)
		}
	}
}
