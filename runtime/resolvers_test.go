package runtime

import (
	"net/netip"
	"strings"
	"testing"
)

func TestRedirectable(t *testing.T) {
	const lan, self, nobody = "search corp\nnameserver 192.168.1.1\nnameserver 192.168.1.2\n", "nameserver 127.0.0.53\n", ""
	for _, c := range []struct {
		container, host, real string // real is what systemd-resolved asks
		want, why             string
	}{
		{lan, lan, nobody, "192.168.1.1,192.168.1.2", ""},
		{lan, self, lan, "192.168.1.1,192.168.1.2", ""},
		{"nameserver 8.8.8.8\nnameserver 8.8.4.4\n", self, nobody, "8.8.4.4,8.8.8.8", ""},
		{"nameserver 8.8.8.8\n", lan, nobody, "", "asks 8.8.8.8"},
		{"nameserver 10.0.2.3\n" + lan, lan, nobody, "10.0.2.3,192.168.1.1,192.168.1.2", ""},
		{"nameserver 169.254.64.53\n", lan, nobody, "", ""},
		{"nameserver 2001:db8::1\n" + lan, lan, nobody, "192.168.1.1,192.168.1.2", ""},
		{"nameserver 127.0.0.11\n", lan, nobody, "192.168.1.1,192.168.1.2", ""},
		{"nameserver 127.0.0.11\n", self, nobody, "", "dns-setup"},
		{"nameserver 127.0.0.11\n# ExtServers: [host(127.0.0.53)]\n", self, lan, "", "dns-setup"},
		{"nameserver 127.0.0.11\n# ExtServers: [192.168.1.2 host(127.0.0.1)]\n", lan, nobody, "192.168.1.2", ""},
		{"nameserver 127.0.0.11\n# ExtServers: [10.1.1.1]\n", lan, nobody, "", "asks 10.1.1.1"},
		{"nameserver 10.89.0.1\n", lan, nobody, "", "asks 10.89.0.1"},
		{"", lan, nobody, "", "names no server"},
	} {
		got, why := Redirectable(c.container, c.host, c.real)
		if resolversText(got) != c.want || !strings.Contains(why, c.why) || (why == "") != (c.why == "") {
			t.Errorf("%q on a host with %q: %v, %q; want %q, %q", c.container, c.host, got, why, c.want, c.why)
		}
	}
}

func TestResolverMerge(t *testing.T) {
	r := Resolver{Server: netip.MustParseAddr("169.254.64.1"), Domain: "weave.local."}
	for was, want := range map[string]string{
		"": "nameserver 169.254.64.1\nsearch weave.local\n",
		"search example.org dns.podman\nnameserver 192.0.2.1\nnameserver 192.0.2.2\noptions ndots:2\n# theirs": "nameserver 169.254.64.1\n" +
			"search weave.local example.org dns.podman\noptions ndots:2\n# theirs\n",
		"search .\ndomain weave.local\n": "nameserver 169.254.64.1\nsearch weave.local\n",
	} {
		got := r.Merge(was)
		if got != want {
			t.Errorf("%q became %q, want %q", was, got, want)
		}
		if again := r.Merge(got); again != got {
			t.Errorf("again: %q", again)
		}
	}
	if got := (Resolver{}).Merge("x"); got != "x" {
		t.Errorf("without a server: %q", got)
	}
}
