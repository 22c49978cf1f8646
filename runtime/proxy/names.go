package proxy

import (
	"context"
	"encoding/json"
	"net/http"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/textfile"
	"weave.example/weave/runtime"
)

// names gives the container a name, and our name server.
func (cr *creation) names(cfg Config, wanted runtime.Container, img image) error {
	var uts string
	if err := cr.host.read("UTSMode", &uts); err != nil {
		return err
	}
	if wanted.Hostname == "" && uts == "" { // one that has the host's name cannot have its own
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

// resolve adds our name server, and where a container of that name looks for short names.
func (cfg Config) resolve(host object, name string) error {
	var servers, given []string
	if err := host.read("Dns", &servers); err != nil {
		return err
	}
	if err := host.read("DnsSearch", &given); err != nil {
		return err
	}
	host.set("Dns", append(servers, cfg.DNS.String()))
	if len(given) == 0 {
		host.set("DnsSearch", search(name, cfg.Naming.Domain, cfg.ResolvConf))
	}
	return nil
}

const maxResolvConf = 64 << 10

// search is where a container looks for short names: in the domain of its own host name, in that of our names, and where its host
// looks. The last would come from Docker if we said nothing.
func search(host, domain, resolvConf string) []string {
	var all []string
	add := func(name string) {
		if name = strings.Trim(name, "."); name != "" && !slices.Contains(all, name) {
			all = append(all, name)
		}
	}
	_, own, _ := strings.Cut(host, ".")
	add(own)
	add(domain)
	for _, name := range searchDomains(resolvConf) {
		add(name)
	}
	return all
}

// searched reads the domains of a resolv.conf(5), in which the last line of these counts.
func searchDomains(path string) []string {
	raw, err := os.ReadFile(path)
	if err != nil || len(raw) > maxResolvConf {
		return nil // as a host's own programs do without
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

// infoAge is how long an engine's answer holds: it may be started again with other settings.
const infoTTL = time.Minute

// domains tells whether the engine's containers can have a domain name. The kernel lets only its first user namespace write
// that (/proc/sys/kernel/domainname), so that a container in another one does not start (--userns-remap, rootless Docker,
// Docker within an unprivileged LXC container).
type domains struct {
	mu    sync.Mutex
	asked time.Time
	can   bool
}

func (d *domains) possible(ctx context.Context, e *engine) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.asked.IsZero() || time.Since(d.asked) > infoTTL {
		d.asked, d.can = time.Now(), !e.remaps(ctx)
	}
	return d.can
}

// remaps tells whether the engine gives containers user namespaces of their own, or is in one.
func (e *engine) remaps(ctx context.Context) bool {
	r, err := e.ask(ctx, http.MethodGet, "/info")
	if err != nil || r.status != http.StatusOK {
		return false
	}
	var info struct{ SecurityOptions []string }
	if json.Unmarshal(r.body, &info) != nil {
		return false
	}
	for _, option := range info.SecurityOptions { // name=userns, name=rootless
		if strings.Contains(option, "userns") || strings.Contains(option, "rootless") {
			return true
		}
	}
	return false
}
