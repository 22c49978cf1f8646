package podman

import (
	"fmt"
	"testing"
)

// Each step adds a file that overrides the earlier ones.
func TestConfiguredPools(t *testing.T) {
	dir := t.TempDir()
	c := configuration{1000, dir + "/usr", dir + "/etc", dir + "/home"}
	for _, step := range []struct{ file, text, want string }{
		{"usr/containers.conf", `#default_subnet_pools = [{"base" = "10.89.0.0/16", "size" = 24}]`, "[] [10.88.0.0/16]"},
		{"etc/containers.conf", `default_subnet_pools = [{"base" = "172.20.0.0/16", "size" = 24}]`, "[{172.20.0.0/16 24}] [10.88.0.0/16]"},
		{"etc/containers.conf.d/a.conf", `default_subnet = "172.21.0.0/24"`, "[{172.20.0.0/16 24}] [172.21.0.0/24]"},
		{"home/containers.conf", "[[network.default_subnet_pools]]\nsize = 26\nbase = '172.22.0.0/16'", "[{172.22.0.0/16 26}] [172.21.0.0/24]"},
	} {
		file := generatedFile{dir + "/" + step.file, "[network]\n" + step.text, 0o644}
		if err := file.write(); err != nil {
			t.Fatal(err)
		}
		host := c.subnets(func(string) string { return "" })
		if got := fmt.Sprint(host.Pools, host.Networks); got != step.want {
			t.Errorf("with %s: got %s, want %s", step.file, got, step.want)
		}
	}
}

// The last file that names a forwarder decides.
func TestConfiguredForwarder(t *testing.T) {
	dir := t.TempDir()
	c := configuration{1000, dir + "/usr", dir + "/etc", dir + "/home"}
	for _, step := range []struct {
		file, text string
		want       bool
	}{
		{"usr/containers.conf", `#rootless_port_forwarder = "pasta"`, false},
		{"etc/containers.conf.d/a.conf", `rootless_port_forwarder = "pasta"`, true},
		{"etc/containers.conf.d/b.conf", `default_subnet = "172.21.0.0/24"`, true},
		{"home/containers.conf.d/c.conf", `rootless_port_forwarder = "rootlessport"`, false},
	} {
		file := generatedFile{dir + "/" + step.file, "[network]\n" + step.text, 0o644}
		if err := file.write(); err != nil {
			t.Fatal(err)
		}
		if got := c.forwardsByPasta(func(string) string { return "" }); got != step.want {
			t.Errorf("with %s: got %t", step.file, got)
		}
	}
}
