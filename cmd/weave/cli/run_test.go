package cli

import (
	"net/netip"
	"strings"
	"testing"
)

func TestDefaultName(t *testing.T) {
	for program, want := range map[string]string{"jupyter": "jupyter-", "./My_Server.py": "my-server-py-", "/bin/[": "run-", strings.Repeat("x", 99): "xxx"} {
		if got := defaultName(program); !strings.HasPrefix(got, want) || !hostLabel.MatchString(got) {
			t.Errorf("%s: got %s, want a label that starts with %s", program, got, want)
		}
	}
}

func TestResolvConfKeepsTheHostsDomains(t *testing.T) {
	got := resolvConf(netip.MustParseAddr("169.254.64.53"), "weave.local.", "nameserver 127.0.0.53\ndomain old\nsearch a.example b.example\n")
	if want := "nameserver 169.254.64.53\nsearch weave.local a.example b.example\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
