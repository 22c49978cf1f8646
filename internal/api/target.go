package api

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
)

// Resolver looks up the addresses of a host name. *net.Resolver implements it.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// ParseTarget splits a peer address of the form host[:port]. port is "" if it is not given. An IPv6 address needs brackets if a port
// follows. The error text is Weave Net's.
func ParseTarget(target string) (host, port string, err error) {
	invalid := fmt.Errorf("invalid peer name %q, should be host[:port]", target)
	bare, bracketed := target, false
	if strings.HasPrefix(target, "[") && strings.HasSuffix(target, "]") {
		bare, bracketed = target[1:len(target)-1], true
	}
	if addr, ok := parseIP(bare); ok && (addr.Is6() || !bracketed) {
		return addr.String(), "", nil
	}
	host = target
	if strings.Contains(target, ":") {
		host, port, err = net.SplitHostPort(target)
		if _, ok := parsePort(port); err != nil || !ok {
			return "", "", invalid
		}
	}
	if !validHost(host) {
		return "", "", invalid
	}
	return host, port, nil
}

// CheckTarget returns an error if target is malformed or its name does not resolve. A nil resolver means the system's.
func CheckTarget(ctx context.Context, resolver Resolver, target string) error {
	host, _, err := ParseTarget(target)
	if err != nil {
		return err
	}
	if _, ok := parseIP(host); ok {
		return nil
	}
	if resolver == nil {
		resolver = net.DefaultResolver
	}
	if _, err := resolver.LookupNetIP(ctx, "ip", host); err != nil {
		return fmt.Errorf("cannot resolve peer %q: %w", target, err)
	}
	return nil
}

// validHost reports whether host is an IP address or a plausible host name. It allows underscores, which are common in practice. The check
// keeps other text away from resolvers, logs and terminals.
func validHost(host string) bool {
	if _, ok := parseIP(host); ok {
		return true
	}
	return len(host) <= 253 && !strings.Contains(host, "..") && host != "" && host[0] != '-' && host[0] != '.' &&
		plain(host)
}

// parseIP parses an IP address. An IPv6 zone must look like an interface name.
func parseIP(text string) (netip.Addr, bool) {
	addr, err := netip.ParseAddr(text)
	return addr, err == nil && plain(addr.Zone())
}

// plain reports whether text has only letters, digits, hyphens, dots and underscores.
func plain(text string) bool {
	return strings.Trim(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._") == ""
}

// parsePort parses a port from 1 to 65535.
func parsePort(text string) (uint16, bool) {
	n, err := strconv.ParseUint(text, 10, 16)
	return uint16(n), err == nil && n > 0
}
