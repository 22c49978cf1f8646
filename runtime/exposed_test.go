package runtime_test

import (
	"strings"
	"testing"

	"weave.example/weave/runtime"
)

func TestExposedPorts(t *testing.T) {
	got := runtime.ExposedPorts([]string{"8080/tcp", "443", "80/UDP", "80/tcp", "080", "9/sctp", "0/tcp", "65536", "80/icmp", "", "1-2/tcp"})
	if want := "9/sctp 80/tcp 80/udp 443/tcp 8080/tcp"; strings.Join(got, " ") != want {
		t.Errorf("got %q, want %s", got, want)
	}
}
