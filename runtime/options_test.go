package runtime

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

// pairs converts "a=1 b" to a map.
func pairs(text string) map[string]string {
	m := map[string]string{}
	for _, pair := range strings.Fields(text) {
		key, value, _ := strings.Cut(pair, "=")
		m[key] = value
	}
	return m
}

func TestCheckNewNetwork(t *testing.T) {
	for options, want := range map[string]string{
		"mtu=1280 com.docker.network.driver.mtu=1280 works.weave.multicast":    "<nil>",
		"com.docker.network.enable_ipv6=true com.docker.network.bridge.name=b": "<nil>",
		"works.weave.shared":                 "<nil>",
		"works.weave.shared=1":               "<nil>",
		"works.weave.shared=false":           "<nil>",
		"works.weave.shared=no":              `works.weave.shared is true or false, not "no"`,
		"mut=1200":                           `unknown option "mut" of a network: did you mean mtu?`,
		"com.docker.network.driver.mut=1200": "did you mean com.docker.network.driver.mtu?",
		"works.weave.multicats":              "did you mean works.weave.multicast?",
		"com.example.owner=x io.podman.compose.project=shop com.example.mtu=big": "<nil>",
		"com.example.owner=x mut=1200":                                           "did you mean mtu?",
		"works.weave.encrypted":                                                  "weave knows mtu, ",
		"weave.mtu=1200":                                                         "weave knows mtu, ",
		"work.weave.shared":                                                      "did you mean works.weave.shared?",
		"“mtu=1200”":                                                             "“ is a curly quote",
		"encrypted":                                                              "weave knows mtu, ",
		"mtu=big":                                                                "the option mtu: an MTU is a number",
		"mtu=1200 com.docker.network.driver.mtu=1300":                            "contradict each other",
	} {
		if got := fmt.Sprint(CheckNewNetwork(EngineNetwork{Options: pairs(options)})); !strings.Contains(got, want) {
			t.Errorf("%s: %s, want %s", options, got, want)
		}
	}
	var n EngineNetwork
	for i, subnet := range []string{"10.1.0.0/24", "fd00::/64", "10.2.0.0/24"} {
		n.Subnets = append(n.Subnets, NetworkSubnet{Prefix: netip.MustParsePrefix(subnet)})
		if err := CheckNewNetwork(n); (err != nil) != (i == 2) {
			t.Errorf("%v: %v", n.Subnets, err)
		}
	}
}

func TestIgnoredSettings(t *testing.T) {
	for _, c := range []struct{ labels, env, want string }{
		{"weave=true weave.name=a weave.dns=No weaver=1 works.weave.role=system", "WEAVE_WAIT=1m WEAVE_PROJECT=x WEAVE_EXEC=1", ""},
		{"weave=false weave.name=a", "", ""},
		{"weave=true weave.cidr=net:default", "", ""},
		{"weave.cdir=10.2.1.1/24", "", `label "weave.cdir": did you mean weave.cidr?`},
		{"weave.test=", "", `label "weave.test": weave knows weave, weave.cidr`},
		{"weave_cidr=10.2.1.1/24", "", "did you mean weave.cidr?"},
		{"Weave=true", "", "did you mean weave?"},
		{"weave.dns=never", "", `label weave.dns="never": it is true or false`},
		{"weave.name=db", "", "label weave.name: it is for containers that labels attach"},
		{"weave=false weave.cidr=net:default", "", `label weave="false": WEAVE_CIDR and weave.cidr take precedence`},
		{"weave.cidr=10.2.1.1/24", "WEAVE_CIDR=net:default", "label weave.cidr: the variable WEAVE_CIDR takes precedence"},
		{"", "WEAVE_CDIR=10.2.1.1/24", `variable "WEAVE_CDIR": did you mean WEAVE_CIDR?`},
	} {
		got := strings.Join(IgnoredSettings(Container{Labels: pairs(c.labels), Env: strings.Fields(c.env)}, false), "\n")
		if !strings.Contains(got, c.want) || c.want == "" && got != "" {
			t.Errorf("%+v: %s", c, got)
		}
	}
	for labels, want := range map[string]bool{"": false, "weave.dns": false, "weave.dns=true": false, "weave.dns=false": true, "weave.dns=False": true, "weave.dns=0": true} {
		if KeepsResolvers(pairs(labels)) != want {
			t.Errorf("%s: want %t", labels, want)
		}
	}
}
