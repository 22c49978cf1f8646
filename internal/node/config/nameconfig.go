package config

import (
	"fmt"
	"net/netip"
	"time"

	"weave.example/weave/dns"
)

// Defaults of names; those of Weave Net, but for the address.
const (
	DefaultDomain   = "weave.local."
	DefaultTTL      = 1 // seconds
	DefaultFallback = 5 * time.Second
	DefaultResolv   = "/etc/resolv.conf"
	PortDNS         = 53
)

// NameConfig says how names are served. Without a Domain they are not.
type NameConfig struct {
	Domain     dns.Domain
	TTL        time.Duration
	Listen     netip.AddrPort // invalid = port 53 of the bridge's service address
	Upstreams  []netip.AddrPort
	Fallback   time.Duration
	ResolvConf string
}

// ParseDomain parses the value of --dns-domain.
func ParseDomain(text string) (dns.Domain, error) {
	domain, err := dns.ParseDomain(text)
	if err != nil {
		return "", fmt.Errorf("invalid --dns-domain %q, should look like %s", text, DefaultDomain)
	}
	return domain, nil
}

// ServesContainers tells that names are served where every container reaches them.
func (c NameConfig) ServesContainers() bool {
	return c.Domain != "" && (!c.Listen.IsValid() || c.Listen.Addr().IsUnspecified() && c.Listen.Port() == PortDNS)
}
