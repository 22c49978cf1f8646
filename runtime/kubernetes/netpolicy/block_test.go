package netpolicy

import (
	"fmt"
	"testing"

	"weave.example/weave/runtime/kubernetes"
)

func TestBlock(t *testing.T) {
	for _, c := range []struct {
		cidr   string
		except []string
		want   string
	}{
		{"10.0.0.9/24", nil, "[10.0.0.0/24]"},
		{"10.0.0.0/24", []string{"10.0.0.70/26", "::/0", "nonsense"}, "[10.0.0.0/26 10.0.0.128/25]"},
		{"10.0.0.0/24", []string{"10.0.0.0/8"}, "[]"},
		{"0.0.0.0/0", []string{"0.0.0.0/2", "192.0.0.0/2"}, "[64.0.0.0/2 128.0.0.0/2]"},
		{"::/0", []string{"4000::/2", "0.0.0.0/0"}, "[::/2 8000::/1]"},
		{"nonsense", nil, "[]"},
	} {
		if got := fmt.Sprint(block(&kubernetes.IPBlock{CIDR: c.cidr, Except: c.except})); got != c.want {
			t.Errorf("%s except %v: got %s, want %s", c.cidr, c.except, got, c.want)
		}
	}
}
