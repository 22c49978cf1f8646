package cli

import "testing"

func TestTunnelHint(t *testing.T) {
	for _, c := range []struct{ address, connection, ssh string }{
		{"http://127.0.0.1:6784/", "", "6784:127.0.0.1:6784 THIS-HOST"},
		{"http://127.0.0.1:6784/", "192.0.2.9 50000 192.0.2.1 22", "6784:127.0.0.1:6784 192.0.2.1"},
		{"http://[::1]:6784/", "192.0.2.9 50000 192.0.2.1 2222", "6784:[::1]:6784 -p 2222 192.0.2.1"},
		{"http://192.0.2.1:6784/", "192.0.2.9 50000 192.0.2.1 22", ""},
	} {
		want := ""
		if c.ssh != "" {
			want = "From another machine, run 'ssh -N -L " + c.ssh + "' there and open http://127.0.0.1:6784/token/"
		}
		if got := tunnelHint(c.address+"token/", c.connection); got != want {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
