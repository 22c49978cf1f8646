package weavenet

import (
	"cmp"
	"flag"
	"log"
	"net"
	"net/http"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"sync"
)

const (
	// Path is the daemon's place in its container.
	Path = "/home/weave/weaver"
	// Version is the release that the stand-in reports.
	Version = "2.9.0"

	proxyAPI = "1.24" // the version of Docker's API that its proxy insists on
)

type options struct {
	port, mtu                            int
	name, nickname, password, dbPrefix   string
	httpAddr, statusAddr, metricsAddr    string
	dockerAPI, dockerBridge, proxySocket string
	dnsAddr, domain, resolvConf          string
	universe, subnet                     netip.Prefix
	noDNS, noFastdp, plugin, proxy, npc  bool
	targets                              []string
}

func parseOptions(args []string) (o options) {
	hostname, _ := os.Hostname()
	f := flag.NewFlagSet("weaver", flag.ExitOnError)
	f.IntVar(&o.port, "port", 6783, "")
	f.IntVar(&o.mtu, "mtu", 65535, "")
	f.StringVar(&o.name, "name", "", "")
	f.StringVar(&o.nickname, "nickname", hostname, "")
	f.StringVar(&o.password, "password", os.Getenv("WEAVE_PASSWORD"), "")
	f.StringVar(&o.dbPrefix, "db-prefix", "/weavedb/weave", "")
	f.StringVar(&o.httpAddr, "http-addr", "", "")
	f.StringVar(&o.statusAddr, "status-addr", "", "")
	f.StringVar(&o.metricsAddr, "metrics-addr", "", "")
	f.StringVar(&o.dockerAPI, "docker-api", "unix:///var/run/docker.sock", "")
	f.StringVar(&o.dockerBridge, "docker-bridge", "", "")
	f.StringVar(&o.proxySocket, "H", "", "")
	f.StringVar(&o.dnsAddr, "dns-listen-address", ":53", "")
	f.StringVar(&o.domain, "dns-domain", "weave.local.", "")
	f.StringVar(&o.resolvConf, "resolv-conf", "/etc/resolv.conf", "")
	f.TextVar(&o.universe, "ipalloc-range", netip.MustParsePrefix("10.32.0.0/12"), "")
	f.TextVar(&o.subnet, "ipalloc-default-subnet", netip.Prefix{}, "")
	f.BoolVar(&o.noDNS, "no-dns", false, "")
	f.BoolVar(&o.noFastdp, "no-fastdp", false, "")
	f.BoolVar(&o.plugin, "plugin", false, "")
	f.BoolVar(&o.proxy, "proxy", false, "")
	f.BoolVar(&o.npc, "expect-npc", false, "")
	for _, name := range []string{"host-root", "weave-bridge", "datapath", "ipalloc-init", "conn-limit", "log-level"} {
		f.String(name, "", "ignored")
	}
	for _, name := range []string{"no-masq-local", "no-discovery"} {
		f.Bool(name, false, "ignored")
	}
	check(f.Parse(args))
	o.subnet, o.targets = cmp.Or(o.subnet, o.universe), f.Args()
	return o
}

type daemon struct {
	options
	mu sync.Mutex
	saved
	wants netip.Prefix // in which an allocation waits
	ready bool
	names []entry // of this host
	links []*link
	macs  map[[6]byte]netip.Addr // the hosts behind which addresses were seen
}

// Main runs the daemon with the arguments of the process. It does not return.
func Main() {
	log.SetFlags(log.Ltime | log.Lmicroseconds)
	d := &daemon{options: parseOptions(os.Args[1:]), macs: map[[6]byte]netip.Addr{}}
	if d.proxy {
		if err := d.get("/v"+proxyAPI+"/info", new(object)); err != nil {
			log.Fatal(err)
		}
		serve(listenUnix(strings.TrimPrefix(d.proxySocket, "unix://")), http.NotFoundHandler())
	}
	d.load()
	d.become(d.makeBridge())
	if os.Getpid() != 1 { // without the host's PIDs it has no iptables
		check(d.addRules())
	}
	for _, p := range addresses(host, must(host.LinkByName(bridgeName))) {
		warn(d.claim(exposeOwner, p))
	}
	if d.dockerAPI != "" {
		d.followDocker()
	}
	if !d.noDNS {
		d.serveDNS()
	}
	d.carryFrames()
	d.joinMesh()
	for _, addr := range []string{d.httpAddr, d.statusAddr, d.metricsAddr} {
		if addr != "" {
			serve(must(net.Listen("tcp", addr)), d.routes())
		}
	}
	if d.plugin {
		d.servePlugin()
	}
	d.mu.Lock()
	d.ready = true
	d.mu.Unlock()
	select {}
}

// parseName parses a peer name: a MAC address, or ::N for one that ends in the byte N.
func parseName(s string) net.HardwareAddr {
	if last, short := strings.CutPrefix(s, "::"); short {
		return net.HardwareAddr{5: byte(must(strconv.ParseUint(last, 16, 8)))}
	}
	return must(net.ParseMAC(s))
}

func listenUnix(path string) net.Listener {
	_ = os.Remove(path)
	return must(net.Listen("unix", path))
}

func serve(l net.Listener, h http.Handler) { go func() { check(http.Serve(l, h)) }() }

// check ends the daemon after an error.
func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func warn(err error) {
	if err != nil {
		log.Print(err)
	}
}
