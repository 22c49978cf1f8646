package launch

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/fileutil"
)

// Release 0.3.0 saved no options, but its supervisor has them in its environment, in checked form. The functions here turn them back into
// flags, so that an upgrade loses none. Later options need no line here.

// AdoptLaunch saves the options of a running supervisor that has not saved them. It marks the launch for the boot if this program has
// replaced the supervisor's.
func (h *Host) AdoptLaunch() {
	pid := h.supervisorPID()
	environ, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(pid), "environ"))
	if err != nil {
		return
	}
	env := map[string]string{}
	for entry := range strings.SplitSeq(string(environ), "\x00") {
		name, value, _ := strings.Cut(entry, "=")
		env[name] = value
	}
	var o Options
	if last, _ := h.Dirs.LastLaunch(); last != nil && last.Instance == env[envInstance] || json.Unmarshal([]byte(env[envConfig]), &o) != nil {
		return
	}
	if o.Node.Pods.Node != "" { // the path of the kubeconfig is lost
		h.Warn("the options of this daemon cannot be saved, because it has --network-policies: give them all to the next launch")
		return
	}
	h.saveLaunch(Saved{Instance: env[envInstance], Options: o.Flags()}, !o.NoRestart && isReplaced(pid))
}

// supervisorPID returns the PID of the running daemon's supervisor, or 0.
func (h *Host) supervisorPID() int {
	if pids, _ := h.Dirs.Holders(); len(pids) == 2 {
		return pids[0]
	}
	return 0
}

// isReplaced reports whether this program has been installed in place of the one that a process runs.
func isReplaced(pid int) bool {
	self, err := fileutil.Program()
	theirs, _ := os.Readlink(filepath.Join("/proc", strconv.Itoa(pid), "exe"))
	return err == nil && theirs == self+" (deleted)"
}

// Flags returns the options that differ from their defaults.
func (o Options) Flags() (all []SavedOption) {
	add := func(name string, value any, usual ...any) {
		text := fmt.Sprint(value)
		if !slices.ContainsFunc(usual, func(u any) bool { return fmt.Sprint(u) == text }) {
			all = append(all, SavedOption{Name: name, Value: text})
		}
	}
	n := o.Node
	nickname, _ := DefaultNickname(cmp.Or(n.LostPort, n.Port)) // if it fails, the nickname is kept
	add("name", n.Name, "")
	add("nickname", n.Nickname, nickname)
	if !n.PortFound {
		add("port", n.Port)
	}
	if n.Host.IsValid() {
		add("host", n.Host)
	}
	add("advertise-address", commas(n.Advertise), "")
	add("trusted-subnets", commas(n.TrustedSubnets), "")
	add("discovery", commas(n.Discovery), "")
	add("conn-limit", n.ConnLimit, config.DefaultConnLimit)
	add("cipher", n.Cipher, config.CipherAuto)
	add("mtu", n.MTU, 0)
	if n.AutoMTU {
		add("mtu", "auto")
	}
	add("fastdp-encryption", n.FastEncryption, config.EncryptAuto)
	add("tap", n.Tap, "auto")
	add("queues", n.Queues, 0)
	add("log-level", o.Level, "info")
	add("http-addr", n.Listeners.HTTP, DefaultHTTP)
	add("status-addr", n.Listeners.Status, DefaultStatus)
	e, p := n.Engines, n.Proxy
	for name, on := range map[string]bool{
		"no-discovery": n.NoDiscovery, "no-fastdp": n.NoFast, "no-flow-cache": n.NoFlowCache, "no-dns": n.Names.Domain == "",
		"allow-spoof": n.AllowSpoof, "allow-capture": n.AllowCapture, "egress": n.Egress, "without-dns": e.WithoutDNS,
		"no-multicast-route": e.NoMulticastRoute, "no-rewrite-hosts": e.NoRewriteHosts, "no-default-ipalloc": p.NoDefaultAllocation,
		"rewrite-inspect": p.RewriteInspect, "tls": p.Endpoints.TLS.On, "tlsverify": p.Endpoints.TLS.Verify, "compose": n.Plugin.Compose, "public-status": n.Listeners.Public,
		"no-restart": o.NoRestart, "esp-offload": n.ESPOffload, "no-esp-offload": n.NoESPOffload, "allow-unenforced-policy": n.AllowUnenforcedPolicy,
	} {
		add(name, on, false)
	}
	addAddresses(n.Addresses.Flags(), add)
	addNames(n.Names, add)
	addEngines(n, add)
	slices.SortStableFunc(all, func(a, b SavedOption) int { return strings.Compare(a.Name, b.Name) })
	return all
}

// An adder adds a flag unless its value is a usual one.
type adder func(name string, value any, usual ...any)

func addAddresses(f config.AddressFlags, add adder) {
	add("ipalloc-range", f.Range, config.DefaultRange)
	add("ipalloc-default-subnet", f.DefaultSubnet, "")
	add("ipalloc-init", f.Init, "")
	add("ipalloc-range-v6", f.RangeV6, "")
	add("ipv6", !f.NoIPv6, true)
	add("reclaim-after", f.ReclaimAfter, time.Duration(0))
}

func addNames(n config.NameConfig, add adder) {
	if n.Domain == "" {
		return
	}
	add("dns-domain", n.Domain, config.DefaultDomain)
	add("dns-ttl", int(n.TTL.Seconds()), config.DefaultTTL)
	if n.Listen.IsValid() {
		add("dns-listen-address", n.Listen)
	}
	add("dns-upstream", commas(n.Upstreams), "")
	add("dns-fallback-timeout", n.Fallback, config.DefaultFallback)
	add("resolv-conf", n.ResolvConf, config.DefaultResolv)
}

func addEngines(n config.Config, add adder) {
	var used []string
	for _, e := range config.Engines {
		endpoint, usual := n.Engines.Endpoint(e.Name), config.DefaultDocker
		if e.Default != nil {
			usual = e.Default()
		}
		if endpoint != "" {
			used = append(used, e.Name)
		}
		if endpoint != "" || n.Engines.Auto {
			add(e.Name+"-api", endpoint, usual)
		}
	}
	switch {
	case n.Engines.Auto:
	case len(used) == 0:
		add("runtime", "none")
	default:
		add("runtime", commas(used))
	}
	naming, endpoints := n.Engines.Naming, n.Proxy.Endpoints
	add("hostname-from-label", naming.FromLabel, "")
	add("hostname-match", naming.Match, "(.*)", nil)
	add("hostname-replacement", naming.Replacement, "$1")
	if n.Engines.Docker == "" {
		return
	}
	if add("proxy", len(endpoints.List) > 0, true); !n.Proxy.Implied {
		for _, endpoint := range endpoints.List {
			add("H", endpoint)
		}
	}
	if tls := endpoints.TLS; tls.On || tls.Verify {
		add("tlscert", tls.Cert)
		add("tlskey", tls.Key)
		if tls.Verify {
			add("tlscacert", tls.CA)
		}
	}
	sockets := n.Plugin.Sockets
	if add("plugin", len(sockets) > 0 || n.Rootless, true); len(sockets) == 0 {
		return
	}
	if sockets = append(sockets, ""); sockets[0] == config.DefaultPluginSocket && sockets[1] == "" {
		slices.Reverse(sockets)
	}
	add("plugin-mesh-socket", sockets[0], config.DefaultPluginMeshSocket)
	add("plugin-socket", sockets[1], config.DefaultPluginSocket)
}

// commas joins the texts of the values.
func commas[T any](values []T) string {
	texts := make([]string, len(values))
	for i, v := range values {
		texts[i] = fmt.Sprint(v)
	}
	return strings.Join(texts, ",")
}
