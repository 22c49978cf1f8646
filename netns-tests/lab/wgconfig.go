package lab

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// WGConfig is a configuration file of wg-quick with one peer.
type WGConfig struct {
	PrivateKey []byte
	ListenPort uint16
	Addresses  []netip.Prefix
	DNS        []netip.Addr
	Search     []string // the entries of DNS that are not addresses
	MTU        uint16

	PublicKey    []byte
	PresharedKey []byte
	AllowedIPs   []netip.Prefix
	Endpoint     string
	Keepalive    uint16 // in seconds
}

// ParseWGConfig parses a file at least as strictly as Apple's app does. It rejects other keys than the app's ten, a repeated key, and any
// sections but one [Interface] followed by one [Peer]. PrivateKey may be missing, since a user may have to add it.
func ParseWGConfig(text string) (WGConfig, error) {
	var c WGConfig
	var sections []string
	seen := map[string]bool{}
	for i, line := range strings.Split(text, "\n") {
		line, _, _ = strings.Cut(line, "#")
		line = strings.TrimSpace(line)
		if line == "" {
			continue
		}
		if strings.HasPrefix(line, "[") {
			sections = append(sections, line)
			continue
		}
		key, value, ok := strings.Cut(line, "=")
		if !ok || len(sections) == 0 {
			return c, fmt.Errorf("line %d: %q is not a key of a section", i+1, line)
		}
		key = sections[len(sections)-1] + " " + strings.TrimSpace(key)
		if seen[key] {
			return c, fmt.Errorf("line %d: a second %s", i+1, key)
		}
		seen[key] = true
		if err := c.set(key, strings.TrimSpace(value)); err != nil {
			return c, fmt.Errorf("line %d: %s: %w", i+1, key, err)
		}
	}
	if !slices.Equal(sections, []string{"[Interface]", "[Peer]"}) {
		return c, fmt.Errorf("the sections are %v, not [Interface] and [Peer]", sections)
	}
	if c.PublicKey == nil {
		return c, errors.New("the peer has no PublicKey")
	}
	return c, nil
}

func (c *WGConfig) set(key, value string) (err error) {
	switch key {
	case "[Interface] PrivateKey":
		c.PrivateKey, err = parseKey(value)
	case "[Interface] ListenPort":
		c.ListenPort, err = parseUint16(value)
	case "[Interface] Address":
		c.Addresses, err = parsePrefixes(value)
	case "[Interface] DNS":
		err = c.setDNS(value)
	case "[Interface] MTU":
		c.MTU, err = parseUint16(value)
	case "[Peer] PublicKey":
		c.PublicKey, err = parseKey(value)
	case "[Peer] PresharedKey":
		c.PresharedKey, err = parseKey(value)
	case "[Peer] AllowedIPs":
		c.AllowedIPs, err = parsePrefixes(value)
	case "[Peer] Endpoint":
		var port string
		if _, port, err = net.SplitHostPort(value); err == nil {
			_, err = parseUint16(port)
		}
		c.Endpoint = value
	case "[Peer] PersistentKeepalive":
		c.Keepalive, err = parseUint16(value)
	default:
		err = errors.New("not a key that Apple's app accepts")
	}
	return err
}

func (c *WGConfig) setDNS(list string) error {
	for entry := range strings.SplitSeq(list, ",") {
		entry = strings.TrimSpace(entry)
		if addr, err := netip.ParseAddr(entry); err == nil {
			c.DNS = append(c.DNS, addr)
		} else if entry != "" && !strings.ContainsAny(entry, " /:") {
			c.Search = append(c.Search, entry)
		} else {
			return fmt.Errorf("%q is neither an address nor a domain", entry)
		}
	}
	return nil
}

func parseKey(text string) ([]byte, error) {
	key, err := base64.StdEncoding.Strict().DecodeString(text)
	if err == nil && len(key) != 32 {
		err = fmt.Errorf("a key of %d bytes", len(key))
	}
	return key, err
}

func parseUint16(text string) (uint16, error) {
	n, err := strconv.ParseUint(text, 10, 16)
	return uint16(n), err
}

func parsePrefixes(list string) (all []netip.Prefix, err error) {
	for entry := range strings.SplitSeq(list, ",") {
		p, err := netip.ParsePrefix(strings.TrimSpace(entry))
		if err != nil {
			return nil, err
		}
		all = append(all, p)
	}
	return all, nil
}

// uapi returns the configuration in WireGuard's cross-platform interface (wireguard.com/xplatform).
func (c WGConfig) uapi(mark int) string {
	var b strings.Builder
	fmt.Fprintf(&b, "private_key=%x\nlisten_port=%d\nfwmark=%d\npublic_key=%x\n", c.PrivateKey, c.ListenPort, mark, c.PublicKey)
	if c.PresharedKey != nil {
		fmt.Fprintf(&b, "preshared_key=%x\n", c.PresharedKey)
	}
	if c.Endpoint != "" {
		fmt.Fprintf(&b, "endpoint=%s\n", c.Endpoint)
	}
	for _, p := range c.AllowedIPs {
		fmt.Fprintf(&b, "allowed_ip=%s\n", p)
	}
	fmt.Fprintf(&b, "persistent_keepalive_interval=%d\n", c.Keepalive)
	return b.String()
}
