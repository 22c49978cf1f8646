package podman

import (
	"net/netip"

	"github.com/BurntSushi/toml"

	"weave.example/weave/runtime"
)

// pluginFiles returns the files with the settings that concern the plugin. It does not know Podman's version, so a file counts if any
// version would read it.
func (c configuration) pluginFiles(getenv func(string) string) []string {
	files := append(c.files(podmanWithSortedDropIns, "containers"), c.files(podmanWithRootlessConf, "containers")...)
	if file := getenv("CONTAINERS_CONF"); file != "" {
		files = []string{file}
	}
	return append(files, getenv("CONTAINERS_CONF_OVERRIDE"))
}

// forwardsByPasta reports whether pasta forwards the published ports of a user's networks.
func (c configuration) forwardsByPasta(getenv func(string) string) bool {
	var conf struct {
		Network struct {
			Forwarder string `toml:"rootless_port_forwarder"`
		}
	}
	for _, file := range c.pluginFiles(getenv) {
		_, _ = toml.DecodeFile(file, &conf) // it may be missing
	}
	return conf.Network.Forwarder == "pasta"
}

// subnets returns the configured pools, and the subnet of Podman's default network, which has no file.
func (c configuration) subnets(getenv func(string) string) (host runtime.HostSubnets) {
	host.Networks = []netip.Prefix{netip.MustParsePrefix("10.88.0.0/16")}
	for _, file := range c.pluginFiles(getenv) {
		var conf struct {
			Network struct {
				Subnet netip.Prefix `toml:"default_subnet"`
				Pools  []struct {
					Base netip.Prefix
					Size int
				} `toml:"default_subnet_pools"`
			}
		}
		if _, err := toml.DecodeFile(file, &conf); err != nil { // missing; Podman does not run with an invalid one
			continue
		}
		if conf.Network.Subnet.IsValid() {
			host.Networks[0] = conf.Network.Subnet
		}
		if conf.Network.Pools != nil {
			host.Pools = nil
		}
		for _, p := range conf.Network.Pools {
			host.Pools = append(host.Pools, runtime.SubnetPool{Base: p.Base, Bits: p.Size})
		}
	}
	return host
}
