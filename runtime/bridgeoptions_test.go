package runtime

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
)

func TestBridgeOptionsByValue(t *testing.T) {
	long := strings.NewReplacer("B.", ofBridge, "D.", ofDocker)
	for _, c := range []struct {
		options        string
		internal, ipv6 bool
		remedy         string // "": it is accepted
	}{
		{options: "B.host_binding_ipv4=0.0.0.0 B.enable_icc=1 B.enable_ip_masquerade=True B.name=b B.inhibit_ipv4=false B.gateway_mode_ipv4=nat"},
		{options: "isolate=true metric=50 mode=managed no_default_route=0 D.host_ipv4= B.unheard_of=1"},
		{options: "B.host_binding_ipv4=127.0.0.1 B.gateway_mode_ipv4=isolated isolate=strict no_default_route=1", internal: true},
		{options: "B.gateway_mode_ipv6=routed D.host_ipv6=fd00::1"},
		{options: "B.gateway_mode_ipv6=routed", ipv6: true, remedy: "bridge network"},
		{options: "B.host_binding_ipv4=192.0.2.1", remedy: "-p 192.0.2.1:8080:80"},
		{options: "B.host_binding_ipv4=::", remedy: "-p [::]:8080:80"},
		{options: "B.host_binding_ipv4=localhost", remedy: "-p 127.0.0.1:8080:80"},
		{options: "B.enable_icc=0", internal: true, remedy: "policy"},
		{options: "B.enable_ip_masquerade=false", remedy: "--internal"},
		{options: "D.host_ipv4=192.0.2.1", remedy: "bridge network"},
		{options: "isolate=strict", remedy: "--internal"},
		{options: "isolate=true works.weave.shared", remedy: "separate network"},
		{options: "vlan=1", remedy: "bridge network"},
	} {
		n := EngineNetwork{Name: "shop", Options: pairs(long.Replace(c.options)), Internal: c.internal, IPv6: c.ipv6}
		if err := CheckNewNetwork(n); (err == nil) != (c.remedy == "") || !strings.Contains(fmt.Sprint(err), c.remedy) {
			t.Errorf("%+v: a new network: %v", c, err)
		}
		if got := strings.Join(OptionProblems(n), "\n"); (got == "") != (c.remedy == "") || !strings.Contains(got, c.remedy) {
			t.Errorf("%+v: an existing network: %s", c, got)
		}
	}
}

// The reference has each option once, with its treatment and its accepted values.
func TestBridgeOptionsInReference(t *testing.T) {
	page, err := os.ReadFile("../docs/reference/networks.md")
	if err != nil {
		t.Fatal(err)
	}
	plain := strings.NewReplacer("`", "", "….", ofDocker).Replace(string(page))
	listed := map[string]string{}
	for _, row := range regexp.MustCompile(`(?m)^\| ([^|]+) \| (honoured|harmless|refused) \|([^|]*)\|`).FindAllStringSubmatch(plain, -1) {
		for key := range strings.SplitSeq(row[1], ", ") {
			listed[key] += row[2] + " "
			if treatment(row[2]) == refused {
				listed[key] += strings.TrimSpace(row[3])
			}
		}
	}
	want := map[string]string{}
	for _, o := range bridgeOptions {
		want[o.key] = string(o.treatment) + " " + strings.Join(o.accepts, ", ")
	}
	if diff := cmp.Diff(want, listed); diff != "" {
		t.Errorf("-code +reference:\n%s", diff)
	}
}

// A prefix with which Docker would fail a start is refused in a new network, and dropped in an existing one.
func TestInterfacePrefix(t *testing.T) {
	for prefix, usable := range map[string]bool{
		"eth": true, "eth1": true, "my-net_": true, "thirteenbytes": true,
		"fourteen_bytes": false, "a/b": false, "a b": false, "a:": false, "eth%d": false, "vethwe": false, "tunl": false,
	} {
		n := EngineNetwork{Options: map[string]string{optionPrefix: prefix, optionMTU: "1300"}}
		want := NetworkOptions{MTU: 1300}
		if usable {
			want.Prefix = prefix
		}
		if got, _ := ParseNetworkOptions(n.Options, false); got != want || (CheckNewNetwork(n) == nil) != usable {
			t.Errorf("%q: %+v, %v", prefix, got, CheckNewNetwork(n))
		}
		if PrefixFor(prefix+"0") != want.Prefix || PrefixFor(prefix+"1") != "" {
			t.Errorf("%q: only a usable prefix and 0 make a name that can be had", prefix)
		}
	}
}
