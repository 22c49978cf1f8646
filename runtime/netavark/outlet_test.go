package netavark

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

func TestPublishedPorts(t *testing.T) {
	r := Request{Ports: []byte(`[{"container_port":80,"host_ip":"::1","host_port":8080,"protocol":"tcp","range":2},
		{"container_port":53,"host_ip":"","host_port":54,"protocol":"tcp,udp"}]`)}
	ports, err := r.PublishedPorts()
	const want = "[{tcp 80 ::1 8080} {tcp 81 ::1 8081} {tcp 53 invalid IP 54} {udp 53 invalid IP 54}]"
	if got := fmt.Sprint(ports); got != want || err != nil {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestOutletWithIPv6(t *testing.T) {
	for rootless, subnet := range map[bool]string{false: "fd6b:19c4:e783:1::", true: "fd6b:19c4:e783:2::"} {
		o := outletsOf(rootless)
		o.IPv6 = true
		got, err := o.request(Request{}, netip.MustParseAddr("10.63.224.2"), false)
		for _, want := range []string{`["10.63.224.2","` + subnet + `a3f:e002"]`, `{"subnet":"` + subnet + `/64","gateway":"` + subnet + `1"}]`} {
			if !strings.Contains(string(got), want) {
				t.Errorf("no %s in %s, %v", want, got, err)
			}
		}
	}
}
