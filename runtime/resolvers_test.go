package runtime

import (
	"net/netip"
	"testing"
)

func TestResolverMerge(t *testing.T) {
	r := Resolver{Server: netip.MustParseAddr("169.254.64.1"), Domain: "weave.local."}
	for was, want := range map[string]string{
		"": "nameserver 169.254.64.1\nsearch weave.local\n",
		"search example.org dns.podman\nnameserver 192.0.2.1\nnameserver 192.0.2.2\noptions ndots:2\n# theirs": "nameserver 169.254.64.1\n" +
			"search dns.podman weave.local example.org\noptions ndots:2\n# theirs\n",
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
	r.Server = netip.Addr{}
	if got := r.Merge("search corp\nnameserver 192.0.2.1\nnameserver ::1"); got != "nameserver 192.0.2.1\nnameserver ::1\nsearch weave.local corp\n" {
		t.Errorf("without a server: %q", got)
	}
}
