package cni

import (
	"strings"
	"testing"
)

func TestIgnoredKeys(t *testing.T) {
	for keys, want := range map[string]string{
		`"type":"weave-net","MTU":1200,"capabilities":{"ips":true},"runtimeConfig":{"portMappings":[]},"args":{"x":1},"cni.dev/x":1`: "",
		`"type":"weave-net","ipam":{"type":"host-local","ranges":[]}`:                                                                "",
		`"type":"macvlan","master":"eth1","ipam":{"type":"weave-ipam","gateway":"10.0.0.1"}`:                                         "",
		`"type":"weave-net","mut":1200`:                                                  `network "n": "mut" is unknown: did you mean mtu?`,
		`"type":"weave-net","dns":{"nameserver":[]}`:                                     `"dns.nameserver" is unknown: did you mean nameservers?`,
		`"type":"macvlan","ipam":{"type":"weave-ipam","routes":[{"dest":"10.0.0.0/8"}]}`: `"ipam.routes.dest" is unknown: did you mean dst?`,
	} {
		c, err := read([]string{"CNI_COMMAND=STATUS"}, strings.NewReader(`{"cniVersion":"1.1.0","name":"n",`+keys+`}`))
		if got := strings.Join(c.Ignored(), "\n"); err != nil || !strings.Contains(got, want) || want == "" && got != "" {
			t.Errorf("%s: %v, %s", keys, err, got)
		}
	}
}
