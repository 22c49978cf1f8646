package netnstests

import (
	"fmt"
	"maps"
	"net"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	mdns "github.com/miekg/dns"

	"weave.example/weave/netns-tests/lab"
)

// outsideServer is a name server that remembers what it was asked.
type outsideServer struct {
	mu    sync.Mutex
	asked []string
}

// serveOutside runs a name server at an address of a host. It resolves every name under example.com to addr, and no other names.
func serveOutside(t *testing.T, h *lab.Host, at, addr string) *outsideServer {
	t.Helper()
	var up net.PacketConn
	must(t, h.Do(func() (err error) {
		up, err = net.ListenPacket("udp4", at+":53")
		return err
	}))
	s := &outsideServer{}
	server := &mdns.Server{PacketConn: up, Handler: mdns.HandlerFunc(func(w mdns.ResponseWriter, q *mdns.Msg) {
		s.mu.Lock()
		s.asked = append(s.asked, q.Question[0].Name)
		s.mu.Unlock()
		r := new(mdns.Msg).SetReply(q)
		switch {
		case !strings.HasSuffix(q.Question[0].Name, ".example.com."):
			r.Rcode = mdns.RcodeNameError
		case q.Question[0].Qtype == mdns.TypeA:
			rr, _ := mdns.NewRR(q.Question[0].Name + " 1 IN A " + addr)
			r.Answer = []mdns.RR{rr}
		}
		_ = w.WriteMsg(r)
	})}
	go func() { _ = server.ActivateAndServe() }()
	t.Cleanup(func() { _ = server.Shutdown() })
	return s
}

// saw reports whether the server was asked for a name that begins with the label.
func (s *outsideServer) saw(label string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.asked, func(name string) bool { return strings.HasPrefix(name, label+".") })
}

// resolvesAll looks up the names in want with run, which executes a command in a container, and compares their addresses. The address "" means
// that the name must not resolve.
func resolvesAll(run func(...string) lab.Result, want map[string]string) error {
	script := ""
	for name := range want {
		script += "nslookup -type=a " + name + ".; "
	}
	r := run("sh", "-c", script)
	for name, addr := range want {
		var got []string
		for _, m := range regexp.MustCompile(`Name:\s+`+regexp.QuoteMeta(name)+`\.?\nAddress: (\S+)`).FindAllStringSubmatch(r.Stdout, -1) {
			got = append(got, m[1])
		}
		if strings.Join(got, " ") != addr {
			return fmt.Errorf("%s is %q, want %q: %v", name, got, addr, r)
		}
	}
	return nil
}

// Weave gets a container's queries first, from the container's first instruction on. Other names resolve as they do without weave, and the
// servers outside never see the network's names.
//
//	host1: web (weave), api (front) ── host2: the containers that ask; an ordinary, a loopback and a --dns name server
func TestDockerNetworksNamesFirst(t *testing.T) {
	t.Parallel()
	ms := dockers(t, 2, "--bip", "172.30.0.1/24", "--ip6tables=false")
	one, two := ms[0], ms[1]
	const www, chosen = "www.example.com", "172.30.0.1"
	outside := map[string]*outsideServer{
		"ordinary": serveOutside(t, two.Host, two.Host.IP, "192.0.2.1"),
		"loopback": serveOutside(t, two.Host, "127.0.0.1", "192.0.2.2"),
		"--dns":    serveOutside(t, two.Host, chosen, "192.0.2.3"),
	}
	good(t, one.Docker("network", "create", "-d", "weavemesh", "front"))
	good(t, one.Docker("run", "-d", "--name", "web", "--net", "weave", "--network-alias", "db", lab.ImageName))
	good(t, one.Docker("run", "-d", "--name", "api", "--net", "front", lab.ImageName))
	web, api := addressIn(t, one, "weave", "web"), addressIn(t, one, "front", "api")
	names(t, two, "web", web)
	eventually(t, settle, func() error {
		if r := two.Weave("status", "dns"); !strings.Contains(r.Stdout, api) {
			return fmt.Errorf("api is not known: %v", r)
		}
		return nil
	})
	succeeds(t, two.Docker, "network", "inspect", "front")
	fresh := func(flags ...string) func(...string) lab.Result {
		return func(command ...string) lab.Result {
			return two.Docker(slices.Concat([]string{"run", "--rm"}, flags, []string{lab.ImageName}, command)...)
		}
	}
	in := func(name string) func(...string) lab.Result {
		return func(command ...string) lab.Result { return two.Docker(append([]string{"exec", name}, command...)...) }
	}
	type want = map[string]string

	good(t, two.Run("sh", "-c", "echo nameserver 127.0.0.1 >/etc/resolv.conf"))
	must(t, resolvesAll(fresh("--net", "weave"), want{"web": web, www: "192.0.2.2"}))
	good(t, two.Run("sh", "-c", "echo nameserver "+two.Host.IP+" >/etc/resolv.conf"))
	for range 3 {
		good(t, fresh("--net", "weave")("ping", "-c1", "-W5", "web"))
	}
	must(t, resolvesAll(fresh("--net", "front"), want{"api": api, "web.weave.local": "", www: "192.0.2.1"}))
	must(t, resolvesAll(fresh("--net", "weave", "--dns", chosen), want{"web": web, www: "192.0.2.3"}))
	proxied := func(command ...string) lab.Result {
		return two.Proxied(append([]string{"run", "--rm", "--dns", chosen, lab.ImageName}, command...)...)
	}
	must(t, resolvesAll(proxied, want{"web": web, "web.weave.local": web, www: "192.0.2.3"}))

	// A local network keeps its names, also one that weave has too.
	good(t, two.Docker("network", "create", "app"))
	good(t, two.Docker("run", "-d", "--name", "local", "--net", "app", "--network-alias", "db", lab.ImageName))
	good(t, two.Docker("run", "-d", "--name", "both", "--net", "app", lab.ImageName))
	local := addressIn(t, two, "app", "local")
	dockers := want{"db": local, "local": local, "local.app": local, www: "192.0.2.1"}
	all := want{"web": web, "db.weave.local": web}
	maps.Copy(all, dockers)
	good(t, two.Docker("network", "connect", "weave", "both"))
	must(t, resolvesAll(in("both"), want{"web": web}))
	eventually(t, soon, func() error { return resolvesAll(in("both"), all) })
	good(t, two.Docker("restart", "-t", "0", "both"))
	must(t, resolvesAll(in("both"), want{"web": web}))
	eventually(t, soon, func() error { return resolvesAll(in("both"), all) })
	for kind, s := range outside {
		if s.saw("web") || s.saw("api") || s.saw("db") {
			t.Errorf("the %s server was asked for a name of the network: %v", kind, s.asked)
		}
	}

	// Without a daemon the container has what Docker gives it.
	relaunch := func() {
		t.Helper()
		good(t, two.Weave("launch", "--no-restart", one.Host.IP))
		eventually(t, settle, func() error { return resolvesAll(in("both"), all) })
	}
	good(t, two.Weave("stop"))
	must(t, resolvesAll(in("both"), dockers))
	relaunch()
	must(t, kill(listenerOf(t, two.ProxySocket())))
	eventually(t, soon, func() error { return resolvesAll(in("both"), want{"web": ""}) })
	eventually(t, soon, func() error { return resolvesAll(in("both"), dockers) })
	relaunch()

	good(t, two.Docker("network", "disconnect", "app", "local"))
	eventually(t, soon, func() error { return resolvesAll(in("both"), want{"db": web}) })
	good(t, two.Docker("network", "disconnect", "weave", "both"))
	must(t, resolvesAll(in("both"), want{"web": "", www: "192.0.2.1"}))
	good(t, two.Docker("run", "-d", "--name", "deaf", "--net", "weave", "--label", "weave.dns=false", lab.ImageName))
	eventually(t, soon, func() error { return resolvesAll(in("deaf"), want{"web": "", www: "192.0.2.1"}) })
}
