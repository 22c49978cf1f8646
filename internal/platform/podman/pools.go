package podman

import (
	"net/netip"

	"github.com/BurntSushi/toml"

	"weave.example/weave/runtime"
)

// subnets returns the configured pools, and the subnet of Podman's default network, which has no file. The plugin does not know Podman's
// version, so pools count if any version would read them.
func (c configuration) subnets(getenv func(string) string) (host runtime.HostSubnets) {
	files := append(c.files(podmanWithSortedDropIns, "containers"), c.files(podmanWithRootlessConf, "containers")...)
	if file := getenv("CONTAINERS_CONF"); file != "" {
		files = []string{file}
	}
	host.Networks = []netip.Prefix{netip.MustParsePrefix("10.88.0.0/16")}
	for _, file := range append(files, getenv("CONTAINERS_CONF_OVERRIDE")) {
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
