package proxy

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/textfile"
	"weave.example/weave/runtime"
)

// names sets the container's host name, domain and name server.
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
				if !cr.noDomain {
					cr.config.set("Domainname", wanted.Domain)
				}
			}
		} else if derived != "" {
			cfg.Log.Warn("the container's name is too long for a host name", "name", derived, "limit", runtime.MaxHostname)
		}
	}
	return cfg.resolve(cr.host, wanted.Hostname+"."+wanted.Domain)
}

// resolve adds weave's name server and, unless the request has its own, the search domains for a container with this name.
func (cfg Config) resolve(host object, name string) error {
	var servers, given []string
	if err := cmp.Or(host.read("Dns", &servers), host.read("DnsSearch", &given)); err != nil {
		return err
	}
	host.set("Dns", append(servers, cfg.DNS.String()))
	if len(given) == 0 {
		host.set("DnsSearch", search(name, cfg.Naming.Domain, cfg.ResolvConf))
	}
	return nil
}

const maxResolvConf = 64 << 10

// search returns a container's search domains: the domain of its host name, weave's domain, and the host's search domains. Docker adds the
// last only if the request has none.
func search(host, domain, resolvConf string) (all []string) {
	_, own, _ := strings.Cut(host, ".")
	for _, name := range append([]string{own, domain}, searchDomains(resolvConf)...) {
		if name = strings.Trim(name, "."); name != "" && !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	return all
}

// searchDomains returns the search domains of a resolv.conf(5). The last search or domain line wins.
func searchDomains(path string) []string {
	raw, err := os.ReadFile(path)
	if err != nil || len(raw) > maxResolvConf {
		return nil // the host's resolver has none either
	}
	text, err := textfile.Decode(raw)
	if err != nil {
		return nil
	}
	var domains []string
	for line := range strings.Lines(text) {
		if f := strings.Fields(line); len(f) > 1 && (f[0] == "search" || f[0] == "domain") {
			domains = f[1:]
		}
	}
	return domains
}

// infoTTL is how long the engine's settings are cached. They can change when it restarts.
const infoTTL = time.Minute

// domains caches whether the engine's containers can have a domain name. Only the initial user namespace may write
// /proc/sys/kernel/domainname, so a container with a domain name fails to start in any other (--userns-remap, rootless Docker, Docker in an
// unprivileged LXC container).
type domains struct {
	mu    sync.Mutex
	asked time.Time
	can   bool
}

func (d *domains) possible(ctx context.Context, e *engine) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.asked) > infoTTL {
		d.asked, d.can = time.Now(), !e.remaps(ctx)
	}
	return d.can
}

// remaps reports whether the engine puts containers in user namespaces, or runs in one.
func (e *engine) remaps(ctx context.Context) bool {
	var info struct{ SecurityOptions []string } // name=userns, name=rootless
	return e.get(ctx, "/info", &info) && slices.ContainsFunc(info.SecurityOptions, func(option string) bool {
		return strings.Contains(option, "userns") || strings.Contains(option, "rootless")
	})
}
