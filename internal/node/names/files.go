package names

import (
	"context"
	"strings"

	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/hostsfile"
)

// WriteFiles updates the /etc/hosts and resolv.conf of a container with the record r. restore takes its new addresses out again.
func (g *Registrar) WriteFiles(c runtime.Container, r inventory.Record) (restore func()) {
	g.write(c, r, g.searchDomain, "tries the host's search domains before weave's, because its resolv.conf cannot be written")
	if !r.RewriteHosts || c.HostsPath == "" {
		return func() {}
	}
	restore = hostsfile.Save(c.HostsPath)
	g.write(c, r, g.rewriteHosts, "lacks its addresses in /etc/hosts")
	return restore
}

// write updates a file, and repairs it after a failure.
func (g *Registrar) write(c runtime.Container, r inventory.Record, update func(runtime.Container, inventory.Record) error, text string) {
	g.repair(c.ID, c.Name, text, update(c, r), func(context.Context) error {
		now, _ := g.Records.Get(c.ID)
		return update(c, now)
	})
}

// rewriteHosts updates a container's /etc/hosts.
func (g *Registrar) rewriteHosts(c runtime.Container, r inventory.Record) error {
	for _, name := range g.Names.Qualify(r.Names) { // a container in a user namespace cannot have a domain of its own
		if host, domain, _ := strings.Cut(strings.TrimSuffix(name, "."), "."); c.Domain == "" && host == c.Hostname {
			c.Domain = domain
		}
	}
	h := runtime.Hosts{Hostname: c.Hostname, Domain: c.Domain, Addresses: ports.Addrs(g.Cfg.Addresses.Dual(r.Places.Addresses())), Extra: r.ExtraHosts}
	return hostsfile.Write(c.HostsPath, h)
}

// searchDomain makes a container try a short name in weave's domain before the host's search domains.
func (g *Registrar) searchDomain(c runtime.Container, r inventory.Record) error {
	if c.ResolvPath == "" || !g.NameServer().IsValid() || !g.Uses(c, r) {
		return nil
	}
	return hostsfile.Search(c.ResolvPath, string(g.Cfg.Names.Domain))
}
