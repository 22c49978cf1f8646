package proxy

import (
	"cmp"
	"context"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/util/resolvconf"
	"weave.example/weave/internal/util/textfile"
	"weave.example/weave/runtime"
)

// names sets the container's host name, domain and search domains.
func (cr *creation) names(cfg Config, wanted runtime.Container, img image) error {
	var uts string
	if err := cr.host.read("UTSMode", &uts); err != nil {
		return err
	}
	if wanted.Hostname == "" && uts == "" { // a container in the host's UTS namespace cannot have its own name
		labels := wanted.Labels
		if _, given := labels[cfg.Naming.FromLabel]; !given {
			labels = img.Labels
		}
		derived, ok := cfg.Naming.Hostname(cr.name, labels)
		if ok {
			wanted.Hostname = derived
			cr.config.set("Hostname", derived)
			if wanted.Domain == "" {
				wanted.Domain = strings.TrimSuffix(cfg.Naming.Domain, ".")
				if !cfg.UserNamespace && !cr.engine.remaps {
					cr.config.set("Domainname", wanted.Domain)
				}
			}
		} else if derived != "" {
			cfg.Log.Warn("the container's name is too long for a host name", "name", derived, "limit", runtime.MaxHostname)
		}
	}
	return cfg.resolve(cr.host, wanted.Hostname+"."+wanted.Domain, cr.engine)
}

// resolve adds the search domains for a container with this name, unless the request has its own.
func (cfg Config) resolve(host object, name string, engine engineTraits) error {
	var servers, given []string
	var mode string
	if err := cmp.Or(host.read("Dns", &servers), host.read("DnsSearch", &given), host.read("NetworkMode", &mode)); err != nil {
		return err
	}
	domains, loopback := readResolvConf(cfg.ResolvConf)
	// Search domains would cost the container its servers. Docker's embedded server needs none, because it is asked for the bare name first.
	// In the default modes Docker knows the servers behind systemd-resolved, and weave's must replace any other.
	costly := engine.old && loopback.IsValid() && len(servers) == 0 && len(given) == 0
	if cfg.Unheard != nil && cfg.Unheard() || costly && defaultModes[mode] && loopback != netip.AddrFrom4([4]byte{127, 0, 0, 53}) {
		host.set("Dns", append(servers, cfg.DNS.String()))
	} else if costly && !defaultModes[mode] {
		return nil
	}
	if len(given) == 0 {
		host.set("DnsSearch", search(name, cfg.Naming.Domain, domains))
	}
	return nil
}

// search returns a container's search domains: the domain of its host name, weave's domain, and the host's search domains. Docker adds the
// last only if the request has none.
func search(host, domain string, hosts []string) (all []string) {
	_, own, _ := strings.Cut(host, ".")
	for _, name := range append([]string{own, domain}, hosts...) {
		if name = strings.Trim(name, "."); name != "" && !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	return all
}

// readResolvConf returns the search domains of a resolv.conf(5), and its last loopback server, if any.
func readResolvConf(path string) (domains []string, loopback netip.Addr) {
	raw, err := textfile.Read(path, resolvconf.MaxSize)
	if err != nil {
		return nil, loopback // the host's resolver has none either
	}
	conf := resolvconf.Parse(textfile.Lenient(raw))
	for _, a := range conf.Servers {
		if a.IsLoopback() {
			loopback = a
		}
	}
	return conf.Search, loopback
}

// infoTTL is how long the engine's settings are cached. They can change when it restarts.
const infoTTL = time.Minute

// engineTraits are the properties of an engine that limit the DNS settings of its containers.
type engineTraits struct {
	// remaps is set if it puts containers in user namespaces, or runs in one. Only the initial user namespace may write
	// /proc/sys/kernel/domainname, so a container with a domain name fails to start in any other.
	remaps bool
	// old is set before Docker 26. A container with search domains of its own then asks the host's loopback servers on its own loopback.
	old bool
}

// traits caches an engine's traits.
type traits struct {
	mu    sync.Mutex
	asked time.Time
	engineTraits
}

func (t *traits) of(ctx context.Context, e *engine) engineTraits {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.asked) > infoTTL {
		var info struct {
			ServerVersion   string
			SecurityOptions []string // name=userns, name=rootless
		}
		e.get(ctx, "/info", &info)
		major, _, _ := strings.Cut(info.ServerVersion, ".")
		version, _ := strconv.Atoi(major)
		t.asked, t.old = time.Now(), version >= 17 && version < 26 // Podman has lower numbers
		t.remaps = slices.ContainsFunc(info.SecurityOptions, func(option string) bool {
			return strings.Contains(option, "userns") || strings.Contains(option, "rootless")
		})
	}
	return t.engineTraits
}
