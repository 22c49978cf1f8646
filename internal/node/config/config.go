package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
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
	PortStep         = 10   // between the ports that daemons on one machine choose
	DefaultMTU       = 1376 // bytes
	DefaultConnLimit = 200
	MinMTU           = 576   // the datagram size that every IPv4 host must accept (RFC 791)
	MaxMTU           = 65521 // the limit of a TAP device: 65,535 less the Ethernet header (drivers/net/tun.c)
	MaxQueues        = 64
)

// Methods that encrypt the kernel path. EncryptAuto uses IPsec if both ends have it, and WireGuard otherwise.
const (
	EncryptAuto      = "auto"
	EncryptIPsec     = "ipsec"
	EncryptWireGuard = "wireguard"
)

// CheckEncryption returns an error if kind is not a valid FastEncryption.
func CheckEncryption(kind string) error {
	all := []string{EncryptAuto, EncryptIPsec, EncryptWireGuard}
	if !slices.Contains(all, kind) {
		return fmt.Errorf("invalid --fastdp-encryption %q, should be %s", kind, strings.Join(all, ", "))
	}
	return nil
}

// Paths are a daemon's directories.
type Paths struct {
	State string // survives a reboot: key, name, attachments
	Run   string // sockets
}

// Listeners holds the addresses of the read-only listeners. Each is host:port, the absolute path of a unix socket, or empty for none.
type Listeners struct {
	HTTP   string
	Status string
	Public bool // they serve everybody, and not only the daemon's owner and root
}

// Config configures one daemon. node.Run reads it once, at the start.
type Config struct {
	Name      string   // peer name, six bytes as a MAC address; empty: derived from the key
	Nickname  string   // shown beside the name; empty: the host's name
	Passwords []string // all are accepted, the first is used to dial; none: the stored ones, or else a new one
	// Open makes no password if none is given or stored. Any host may then join.
	Open bool `json:",omitempty"`
	// secrets is the result of Secrets.
	secrets []peer.Secret
	// PasswordFault says why the password file was refused, or is empty. The daemon then starts only if it has stored passwords.
	PasswordFault string `json:",omitempty"`
	// KeepPasswords also accepts the passwords of the last run, until api.Secrets.FollowPasswords changes them.
	KeepPasswords bool
	// Project is the name of the state directory of a user's further daemon on a machine, and otherwise empty. A target without a port pairs
	// only with a daemon of the same project.
	Project string `json:",omitempty"`
	// Invitation is used to fetch the passwords from the host that issued it; see peer.Invitation.
	Invitation string
	// ForceJoin uses the invitation even if containers of this host conflict with the network's.
	ForceJoin bool `json:",omitempty"`
	// Ephemeral is the time after which other hosts forget this one if they cannot reach it. It is 0 for a lasting host.
	Ephemeral time.Duration `json:",omitempty"`

	Port           int            // TCP control and UDP data
	PortFound      bool           // the user did not choose Port, so it does not imply the port of other hosts
	LostPort       int            `json:",omitempty"` // the port of the launch that this one continues, if another program has it now
	TrustedSubnets []netip.Prefix // data to peers in these subnets is not encrypted, if they trust this host too
	Advertise      []string       // announced to peers before the host's own addresses; ip or ip:port
	Host           netip.Addr     // local address to bind; invalid: all
	Peers          []string       // targets, host[:port]
	Resume         bool           // use the persisted targets
	Restarted      bool           // the supervisor set Resume, for a launch that did not have it
	Service        bool           // a service manager started the daemon
	NoDiscovery    bool           // connect only to targets
	ConnLimit      int            // connections made and accepted; 0: no limit
	MTU            int            // of the containers' interfaces, bytes; 0: DefaultMTU
	AutoMTU        bool           // use the largest MTU that all paths carry; see internal/node/wiring
	NoFast         bool           // no kernel path: frames go through user space only
	NoFlowCache    bool           // every frame crosses the bridge
	ESPOffload     bool           // load the kernel's segmentation offload for IPsec
	NoESPOffload   bool           // overrides ESPOffload
	FastEncryption string         // encryption of the kernel path; see EncryptAuto
	Cipher         string         // cipher of data messages; see CipherAuto
	Tap            string         // type of TAP device, see tun.ParseBackend; empty: the best available
	Queues         int            // workers for each direction; 0: depends on the number of processors

	Addresses AddressConfig
	Names     NameConfig
	Engines   EngineConfig
	Proxy     ProxyConfig
	Plugin    PluginConfig
	Pods      PodConfig
	// KeepSources preserves the source address of packets that enter exposed subnets from outside. It is for hosts that are the default
	// gateway of all their containers.
	KeepSources bool
	// RouteFrom lists the outside sources that may route into the exposed subnets.
	RouteFrom []netip.Prefix
	// SharesBridge leaves the bridge's addresses and the host's firewall to another program. The host cannot be exposed.
	SharesBridge bool `json:"-"`
	// AllowCapture lets every host of the network capture the packets of this host's containers.
	AllowCapture bool
	// Discovery names the networks whose containers the socket in Paths.Discovery describes. Without any there is no such socket.
	Discovery []string `json:",omitempty"`

	AllowSpoof bool // containers of engines may send from MAC and IP addresses that are not theirs

	AllowUnenforcedPolicy bool // traffic passes although the kernel refuses a policy
	Rootless              bool // the daemon runs without root; see internal/node/wiring/rootless
	Egress                bool // containers may reach the outside through this process; only if Rootless
	Paths                 Paths
	Listeners             Listeners

	Log *slog.Logger `json:"-"`
	// Program returns the path of the running program, for the process of package keeper. If it is nil, none starts.
	Program func() string `json:"-"`
	// Departs reports whether an ephemeral host leaves its network, and how long it first waits for its containers to stop. The daemon
	// calls it when its context ends. If it is nil, the host stays.
	Departs func(context.Context) (grace time.Duration, leaves bool) `json:"-"`
	// LeavesNetworks, if not nil, is called when the daemon ends while Docker still has networks of weave.
	LeavesNetworks func() `json:"-"`
	Instance       string // 64 hex digits that identify this launch
}

// PodConfig makes the daemon enforce the network policies of a Kubernetes cluster on this host's pods. The account in API needs permission
// to list and watch pods, namespaces and networkpolicies.networking.k8s.io.
type PodConfig struct {
	API  client.Config
	Node string // this host's name in the cluster; empty: no cluster
	Only bool   // all containers are pods: no address is allocated until the cluster has listed those in use
}

// WithDefaults returns c with defaults for unset fields. It returns an error if an option does not suit the user that runs the daemon.
// Launch has checked each option by itself.
func (c Config) WithDefaults() (Config, error) {
	if err := c.CheckUser(); err != nil {
		return c, err
	}
	c.Port = cmp.Or(c.Port, DefaultPort)
	c.MTU = cmp.Or(c.MTU, DefaultMTU)
	c.FastEncryption = cmp.Or(c.FastEncryption, EncryptAuto)
	c.Cipher = cmp.Or(c.Cipher, CipherAuto)
	c.Queues = cmp.Or(c.Queues, max(1, min(4, runtime.NumCPU()/2)))
	c.Log = cmp.Or(c.Log, slog.Default())
	c.Engines.Naming.Domain = c.Names.Domain.String()
	if c.Nickname == "" {
		c.Nickname, _ = os.Hostname()
	}
	return c, nil
}

// CheckUser refuses root's options for a rootless daemon, and --egress for root's daemon.
func (c Config) CheckUser() error {
	switch {
	case c.AutoMTU && c.Rootless:
		return CausedBy(errors.New("--mtu auto needs root: a rootless daemon cannot change the MTU of existing interfaces"), "mtu")
	case c.Pods.Node != "" && c.Rootless:
		return CausedBy(errors.New("network policies of Kubernetes need root: without it there is no bridge to enforce them on"), "network-policies")
	case len(c.RouteFrom) > 0 && c.Rootless:
		return CausedBy(errors.New("--route-from needs root: without it, other machines reach containers through 'weave service export'"), "route-from")
	case c.Egress && !c.Rootless:
		return CausedBy(errors.New("--egress is for hosts without root: with root, 'weave expose' gives containers a route to the outside"), "egress")
	}
	return nil
}

// Secrets returns the secrets of the Passwords, which must not change afterwards. It derives them once for c and its later copies.
func (c *Config) Secrets() (list []peer.Secret, err error) {
	if c.secrets == nil {
		c.secrets, err = peer.SecretsOf(c.Passwords)
	}
	return slices.Clone(c.secrets), err
}

// TapQueues returns the number of queues of a TAP device. Each worker has one for light flows and one for all others.
func (c Config) TapQueues() int { return 2 * c.Queues }

// BindAddr returns the address that TCP listeners and UDP sockets of one family bind to. It returns false if --host is of the other family.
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

// Tunnels returns the path that keeps the network namespace of the kernel's WireGuard alive.
func (p Paths) Tunnels() string { return filepath.Join(p.Run, "wireguard.netns") }

// Segments returns the pattern of the paths that keep the network namespaces of segments alive. The * stands for the segment's number.
func (p Paths) Segments() string { return filepath.Join(p.Run, "segment-*.netns") }

// Discovery returns the directory that users mount into a reverse proxy.
func (p Paths) Discovery() string { return filepath.Join(p.Run, "discovery") }

// Store returns the path of the state file.
func (p Paths) Store() string { return filepath.Join(p.State, "weave.db") }

// CheckInvitation returns an error if text is not a valid Invitation.
func CheckInvitation(text string) error {
	_, err := peer.ParseInvitation(text)
	return err
}

// MaxPolicy is the maximum length of a policy, in bytes.
const MaxPolicy = filter.MaxText

// Ciphers for data messages. CipherAuto uses AES-256-GCM if the processors of both ends have AES instructions, and ChaCha20-Poly1305
// otherwise.
const (
	CipherAuto   = "auto"
	CipherAES    = "aes-gcm"     // with vector instructions, if the processor has them
	CipherStdAES = "aes-gcm-std" // always the standard library's implementation
	CipherChaCha = "chacha20"
)

// CheckCipher returns an error if name is not a valid Cipher on this processor.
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

// UsesAES reports whether this host offers AES-GCM.
func (c Config) UsesAES() bool { return hasAES() && c.Cipher != CipherChaCha }

// hasAES reports whether AES-GCM is fast and runs in constant time on this processor.
func hasAES() bool {
	return cpu.X86.HasAES && cpu.X86.HasPCLMULQDQ || cpu.ARM64.HasAES && cpu.ARM64.HasPMULL
}

// Defaults of the name server. Except for its address, they are Weave Net's.
const (
	DefaultDomain   = "weave.local."
	DefaultTTL      = 1 // seconds
	DefaultFallback = 5 * time.Second
	DefaultResolv   = "/etc/resolv.conf"
	PortDNS         = 53
)

// NameConfig configures the name server. An empty Domain turns it off.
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
