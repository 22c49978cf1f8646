package cli

import (
	"cmp"
	"crypto/ecdh"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"weave.example/weave/internal/api"
)

// clientKeepalive is the interval in seconds that keeps a client's mapping in a NAT alive, so that containers can reach it.
const clientKeepalive = 25

// A clientFile holds what a client's configuration file needs beside the daemon's values.
type clientFile struct {
	privateKey             []byte         // nil if the client keeps its key
	endpoint               clientEndpoint // zero for the daemon's choice
	noDNS, noIPv6, noSites bool
}

// newClientKey generates an X25519 key pair. The private key is clamped, like those of `wg genkey`.
func newClientKey() (private []byte, public [32]byte, err error) {
	private = make([]byte, 32)
	rand.Read(private)
	private[0] &= 248
	private[31] = private[31]&127 | 64
	key, err := ecdh.X25519().NewPrivateKey(private)
	if err != nil {
		return nil, public, fmt.Errorf("generate a key: %w", err)
	}
	return private, [32]byte(key.PublicKey().Bytes()), nil
}

// render returns the file in the format of wg-quick(8). It has only keys that Apple's app knows, which refuses a file with any other.
func (f clientFile) render(cfg api.ClientConfig) (string, error) {
	endpoint, err := f.endpointFor(cfg)
	if err != nil {
		return "", err
	}
	var addresses, dns []string
	for _, a := range cfg.Addresses {
		if f.includes(a) {
			addresses = append(addresses, netip.PrefixFrom(a, a.BitLen()).String())
		}
	}
	if len(addresses) == 0 {
		return "", errors.New("the client has no IPv4 address: leave out --no-ipv6")
	}
	if !f.noDNS && f.includes(cfg.DNS) {
		if dns = []string{cfg.DNS.String()}; cfg.Domain != "" {
			dns = append(dns, cfg.Domain)
		}
	}

	var b strings.Builder
	set := func(key string, values ...string) {
		if len(values) > 0 {
			b.WriteString(key + " = " + strings.Join(values, ", ") + "\n")
		}
	}
	b.WriteString("[Interface]\n")
	if f.privateKey != nil {
		set("PrivateKey", base64.StdEncoding.EncodeToString(f.privateKey))
	} else {
		b.WriteString("# Add the client's private key here.\n")
	}
	set("Address", addresses...)
	set("DNS", dns...)
	set("MTU", strconv.Itoa(cfg.MTU))
	b.WriteString("\n[Peer]\n")
	set("PublicKey", base64.StdEncoding.EncodeToString(cfg.HostKey[:]))
	set("AllowedIPs", f.allowed(cfg.ClientAccess)...)
	set("Endpoint", endpoint)
	set("PersistentKeepalive", strconv.Itoa(clientKeepalive))
	return b.String(), nil
}

// allowed returns the values of AllowedIPs.
func (f clientFile) allowed(access api.ClientAccess) (values []string) {
	for i, p := range access.AllowedIPs {
		onlyForDNS := slices.ContainsFunc(access.AllowedIPs[:i], p.Overlaps)
		if f.includes(p.Addr()) && !(f.noDNS && onlyForDNS) && !(f.noSites && slices.Contains(access.Sites, p)) {
			values = append(values, p.String())
		}
	}
	return values
}

// includes reports whether a is valid and of a family that the file has.
func (f clientFile) includes(a netip.Addr) bool { return a.Is4() || a.Is6() && !f.noIPv6 }

// endpointFor returns the value of Endpoint.
func (f clientFile) endpointFor(cfg api.ClientConfig) (string, error) {
	const remedy = ": name one with --endpoint HOST[:PORT]"
	e := f.endpoint
	if e.host == "" {
		var err error
		if e, err = parseClientEndpoint(cfg.Endpoint); err != nil {
			return "", errors.New("this host knows no address at which a client can reach it" + remedy)
		}
		if f.noIPv6 && e.addr().Is6() {
			return "", errors.New("this host knows no IPv4 address at which a client can reach it" + remedy)
		}
	}
	return net.JoinHostPort(e.host, cmp.Or(e.port, strconv.Itoa(int(cfg.Port)))), nil
}

// A clientEndpoint is where a client reaches a host. The port may be empty.
type clientEndpoint struct{ host, port string }

// addr returns the endpoint's address, which is invalid if the host is a name.
func (e clientEndpoint) addr() netip.Addr {
	a, _ := netip.ParseAddr(e.host)
	return a
}

// parseClientEndpoint parses HOST[:PORT], where HOST is a name or a unicast address. It does not resolve the name, which may exist only
// for the client.
func parseClientEndpoint(text string) (clientEndpoint, error) {
	host, port, err := api.ParseTarget(text)
	e := clientEndpoint{host, port}
	valid := err == nil
	if a := e.addr().Unmap(); a.IsValid() {
		e.host, valid = a.String(), a.Zone() == "" && !a.IsUnspecified() && !a.IsMulticast()
	} else if strings.Trim(host, "0123456789.") == "" { // a mistyped address, or only a port
		valid = false
	}
	if !valid {
		return clientEndpoint{}, fmt.Errorf("invalid endpoint %q, should be HOST[:PORT], such as vpn.example.com or [2001:db8::1]:6783", text)
	}
	return e, nil
}
