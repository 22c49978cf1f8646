package addresses

import (
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/internal/api"
)

func TestLacking(t *testing.T) {
	removed := []netip.Prefix{netip.MustParsePrefix("10.2.1.1/24")}
	for arg, want := range map[string]string{
		"10.2.1.1/24": "", "net:10.2.1.0/24": "", "10.2.1.1/16": "no address 10.2.1.1/16", "net:10.2.2.0/24": "in 10.2.2.0/24", "net:default": "in 10.32.0.0/12",
	} {
		asked, _ := api.ParseAddresses([]string{arg})
		if got := strings.Join(Lacking("web", asked, removed, netip.MustParsePrefix("10.32.0.0/12")), ""); !strings.Contains(got, want) || (got == "") != (want == "") {
			t.Errorf("%s: got %q, want %q", arg, got, want)
		}
	}
}
