package config

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	goruntime "runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/cpu"

	"weave.example/weave/dns"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/kubernetes/client"
	"weave.example/weave/stack/filter"
)

// Defaults and bounds of Config; the defaults are Weave Net's.
const (
	DefaultPort      = 6783
	DefaultMTU       = 1376 // bytes
	DefaultConnLimit = 200
	MinMTU           = 576   // what every IPv4 host must take (RFC 791)
	MaxMTU           = 65521 // what a TAP takes: 65,535 less the Ethernet header (drivers/net/tun.c)
	MaxQueues        = 64
)

// What may encrypt the kernel path: IPsec where both ends have it, else WireGuard; or one of them.
const (
	EncryptAuto      = "auto"
	EncryptIPsec     = "ipsec"
	EncryptWireGuard = "wireguard"
)

// CheckEncryption says what is wrong with a FastEncryption.
func CheckEncryption(kind string) error {
	all := []string{EncryptAuto, EncryptIPsec, EncryptWireGuard}
	if !slices.Contains(all, kind) {
		return fmt.Errorf("invalid --fastdp-encryption %q, should be %s", kind, strings.Join(all, ", "))
	}
	return nil
}

// Paths are a daemon's directories.
type Paths struct {
	State string // survives: key, name, attachments
	Run   string // sockets
}

// Listeners are the addresses of the read-only listeners, host:port or the
// absolute path of a unix socket; empty: none.
type Listeners struct {
	HTTP   string
	Status string
}

// Config says how one daemon runs. It is read once, at the start of Run.
type Config struct {
	Name      string   // peer name, six bytes as a MAC address; empty: derived from the key
	Nickname  string   // shown beside the name; empty: the host's name
	Passwords []string // accepted, the first is dialled with; none: encrypted, but anybody may join
	// KeepPasswords: those that the last run accepted are accepted, too, until api.Secrets.FollowPasswords says otherwise.
	KeepPasswords bool
	// Invitation gets the passwords from the host that gave it out, see peer.Invitation.
	Invitation string

	Port           int            // TCP control and UDP data
	PortFound      bool           // nobody chose it: the usual one was taken, which says nothing of other hosts
	TrustedSubnets []netip.Prefix // data goes in clear to peers there that trust us as well
	Advertise      []string       // addresses told to others before the host's own, ip or ip:port
	Host           netip.Addr     // local address to bind; invalid: all
	Peers          []string       // targets, host[:port]
	Resume         bool           // use the persisted targets
	NoDiscovery    bool           // connect only to targets
	ConnLimit      int            // connections made and accepted; 0: no limit
	MTU            int            // of the containers' interfaces, bytes; 0: DefaultMTU
	AutoMTU        bool           // the largest that all paths carry, see internal/node/links
	NoFast         bool           // no kernel path: frames go through user space only
	FastEncryption string         // what may encrypt it, see EncryptAuto
	Cipher         string         // of data messages, see CipherAuto
	Tap            string         // what carries frames, see tun.ParseBackend; empty: the best there is
	Queues         int            // workers for each direction; 0: by the number of processors

	Addresses AddressConfig
	Names     NameConfig
	Engines   EngineConfig
	Proxy     ProxyConfig
	Plugin    PluginConfig
	Pods      PodConfig
	// KeepSources: what comes to exposed subnets from elsewhere keeps its source address; for hosts that are the way out of all their containers.
	KeepSources bool

	AllowSpoof bool // engines' containers may use MACs and addresses of others
	Rootless   bool // without the rights of root: see internal/node/rootless
	Egress     bool // containers may go out by way of this process; only if Rootless
	Paths      Paths
	Listeners  Listeners

	Log *slog.Logger `json:"-"`
	// LeavesNetworks is called when the daemon ends and Docker still has networks of ours; nil: nobody cares.
	LeavesNetworks func() `json:"-"`
	Instance       string // 64 hex digits naming this start of the daemon
}

// PodConfig says where the network policies of a Kubernetes cluster are.
type PodConfig struct {
	API  client.Config
	Node string // what the cluster calls this host; none: there is no cluster
	Only bool   // all containers are pods: no address is allocated until the cluster has listed those in use
}

// FollowNetworkPolicies has the daemon hold the pods of this host to the cluster's network policies, from its start on:
//
//	where, err := client.ServiceAccount(client.ServiceAccountDir)
//	…
//	cfg.FollowNetworkPolicies(where, os.Getenv("NODE_NAME"))
//	err = node.Run(ctx, cfg)
//
// The account has to be allowed to list and watch pods, namespaces and networkpolicies.networking.k8s.io. As long as the API server does not answer,
// what was in force stays, over restarts of the daemon too. A CNI plugin calls api.Client.AwaitPod before it returns.
func (c *Config) FollowNetworkPolicies(where client.Config, node string) {
	c.Pods = PodConfig{API: where, Node: node}
}

// WithDefaults fills what was left out and refuses what cannot work.
func (c Config) WithDefaults() (Config, error) {
	if c.Port == 0 {
		c.Port = DefaultPort
	}
	if c.Port < 1 || c.Port > 65535 {
		return c, fmt.Errorf("port %d is out of range 1..65535", c.Port)
	}
	if c.AutoMTU && c.Rootless {
		return c, errors.New("--mtu auto needs root: without it interfaces that are there cannot be changed")
	}
	if c.MTU == 0 {
		c.MTU = DefaultMTU
	}
	if c.MTU < MinMTU || c.MTU > MaxMTU {
		return c, fmt.Errorf("mtu %d is out of range %d..%d", c.MTU, MinMTU, MaxMTU)
	}
	if c.FastEncryption == "" {
		c.FastEncryption = EncryptAuto
	}
	if c.Cipher == "" {
		c.Cipher = CipherAuto
	}
	if err := CheckCipher(c.Cipher); err != nil {
		return c, err
	}
	if err := CheckEncryption(c.FastEncryption); err != nil {
		return c, err
	}
	if c.Queues == 0 {
		c.Queues = max(1, min(4, goruntime.NumCPU()/2))
	}
	if c.Queues < 1 || c.Queues > MaxQueues {
		return c, fmt.Errorf("%d queues are out of range 1..%d", c.Queues, MaxQueues)
	}
	if c.ConnLimit < 0 {
		return c, fmt.Errorf("connection limit %d is negative; use 0 for no limit", c.ConnLimit)
	}
	if c.Resume && len(c.Peers) > 0 {
		return c, errors.New("an initial peer list and resumption exclude each other")
	}
	if c.Pods.Node != "" && c.Rootless {
		return c, errors.New("network policies of Kubernetes need root: without it there is no bridge to enforce them on")
	}
	if c.Egress && !c.Rootless {
		return c, errors.New("--egress is for hosts without root: here 'weave expose' and the kernel lead containers out")
	}
	if c.Nickname == "" {
		c.Nickname, _ = os.Hostname()
	}
	if c.Log == nil {
		c.Log = slog.Default()
	}
	if c.Paths.State == "" || c.Paths.Run == "" {
		return c, fmt.Errorf("state and run directories are not set")
	}
	return c, nil
}

// TapQueues is how many queues a TAP has: for each worker one for light flows, and one for all others.
func (c Config) TapQueues() int { return 2 * c.Queues }

// BindAddr is the address that TCP listeners and UDP sockets of one family bind
// to; false where --host is of the other family.
func (c Config) BindAddr(v6 bool) (netip.AddrPort, bool) {
	all := netip.IPv4Unspecified()
	if v6 {
		all = netip.IPv6Unspecified()
	}
	if !c.Host.IsValid() {
		return netip.AddrPortFrom(all, uint16(c.Port)), true
	}
	return netip.AddrPortFrom(c.Host.Unmap(), uint16(c.Port)), c.Host.Unmap().Is6() == v6
}

// Tunnels is where the network namespace of the kernel's WireGuard is kept.
func (p Paths) Tunnels() string { return filepath.Join(p.Run, "wireguard.netns") }

// Segments is where the network namespaces of segments are kept: * stands for the number.
func (p Paths) Segments() string { return filepath.Join(p.Run, "segment-*.netns") }

// Store is the path of the state file.
func (p Paths) Store() string { return filepath.Join(p.State, "weave.db") }

// CheckInvitation says what is wrong with an Invitation.
func CheckInvitation(text string) error {
	_, err := peer.ParseInvitation(text)
	return err
}

// MaxPolicy is how long a policy may be, in bytes.
const MaxPolicy = filter.MaxText

// What seals data messages: AES-256-GCM where the processors of both ends have instructions for it, else ChaCha20-Poly1305; or
// what an operator says.
const (
	CipherAuto   = "auto"
	CipherAES    = "aes-gcm"     // by vectors, if the processor has them
	CipherStdAES = "aes-gcm-std" // the standard library's, whatever the processor has
	CipherChaCha = "chacha20"
)

// CheckCipher says what is wrong with a Cipher.
func CheckCipher(name string) error {
	all := []string{CipherAuto, CipherAES, CipherStdAES, CipherChaCha}
	switch {
	case !slices.Contains(all, name):
		return fmt.Errorf("invalid --cipher %q, should be %s", name, strings.Join(all, ", "))
	case (name == CipherAES || name == CipherStdAES) && !hasAES():
		return fmt.Errorf("invalid --cipher %s: this processor has no instructions for AES; leave it out, or say %s", name, CipherChaCha)
	}
	return nil
}

// UsesAES tells whether this end would have AES-GCM.
func (c Config) UsesAES() bool { return hasAES() && c.Cipher != CipherChaCha }

// hasAES tells whether AES-GCM is fast and constant in time here.
func hasAES() bool {
	return cpu.X86.HasAES && cpu.X86.HasPCLMULQDQ || cpu.ARM64.HasAES && cpu.ARM64.HasPMULL
}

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
