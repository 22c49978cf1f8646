package naming

import (
	"strings"

	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/node/records"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/hostsfile"
)

// WriteFiles updates the /etc/hosts and resolv.conf of a container with the record r. restore takes its new addresses out again.
func (g *Registrar) WriteFiles(c runtime.Container, r records.Record) (restore func()) {
	g.searchDomain(c, r)
	if !r.RewriteHosts || c.HostsPath == "" {
		return func() {}
	}
	restore = hostsfile.Save(c.HostsPath)
	g.rewriteHosts(c, r)
	return restore
}

// rewriteHosts updates a container's /etc/hosts. A failure is only logged: it must not keep the container off the network.
func (g *Registrar) rewriteHosts(c runtime.Container, r records.Record) {
	for _, name := range g.Names.Qualify(r.Names) { // a container in a user namespace cannot have a domain of its own
		if host, domain, _ := strings.Cut(strings.TrimSuffix(name, "."), "."); c.Domain == "" && host == c.Hostname {
			c.Domain = domain
		}
	}
	h := runtime.Hosts{Hostname: c.Hostname, Domain: c.Domain, Addresses: ports.Addrs(g.Cfg.Addresses.Dual(r.Places.Addresses())), Extra: r.ExtraHosts}
	if err := hostsfile.Write(c.HostsPath, h); err != nil {
		g.Log.Warn("a container's /etc/hosts was not written", "container", c.Name, "file", c.HostsPath, "err", err)
	}
}

// searchDomain makes a container try a short name in weave's domain before the host's search domains. A failure is only logged.
func (g *Registrar) searchDomain(c runtime.Container, r records.Record) {
	if c.ResolvPath == "" || !g.NameServer().IsValid() || !g.Uses(c, r) {
		return
	}
	if err := hostsfile.Search(c.ResolvPath, string(g.Cfg.Names.Domain)); err != nil {
		g.Log.Warn("cannot write a container's resolv.conf; names in the host's search domains come before weave's", "container", c.Name, "err", err)
	}
}
