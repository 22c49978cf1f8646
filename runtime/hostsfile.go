package runtime

import (
	"fmt"
	"net/netip"
	"regexp"
	"slices"
	"strings"
)

// The markers around weave's block in /etc/hosts. They are Weave Net's, and scripts look for them.
const (
	hostsBegin = "# created by Weave - BEGIN"
	hostsEnd   = "# created by Weave - END"
)

// Hosts holds weave's entries for a container's /etc/hosts.
type Hosts struct {
	Hostname  string       // if "", the addresses get no line
	Domain    string       // may be empty, or end in a dot
	Addresses []netip.Addr // on the overlay
	Extra     []string     // NAME:ADDRESS, as --add-host takes them
}

// Merge returns the hosts(5) file was with weave's block at its head. It removes an earlier block, and other lines for the host name, which
// would point to the engine's own network. The rest stays.
func (h Hosts) Merge(was string) (string, error) {
	var b strings.Builder
	b.WriteString(hostsBegin + "\n")
	line := func(address, names string) { fmt.Fprintf(&b, "%-15s %s\n", address, names) }
	full := h.Hostname
	if domain := strings.TrimSuffix(h.Domain, "."); domain != "" && h.Hostname != "" {
		full = h.Hostname + "." + domain
	}
	for _, a := range h.Addresses {
		if h.Hostname != "" {
			line(a.String(), strings.Join(slices.Compact([]string{full, h.Hostname}), " "))
		}
	}
	for _, extra := range h.Extra {
		name, address, err := splitHost(extra)
		if err != nil {
			return "", err
		}
		line(address.String(), name)
	}
	b.WriteString(hostsEnd + "\n")
	rest := h.keep(was)
	if !strings.Contains(rest, "localhost") {
		line("127.0.0.1", "localhost")
		line("::1", "localhost ip6-localhost ip6-loopback")
	}
	b.WriteString(rest)
	return b.String(), nil
}

// keep returns the lines of a file that Merge preserves.
func (h Hosts) keep(was string) string {
	var b strings.Builder
	inside := false
	for text := range strings.Lines(was) {
		switch strings.TrimSpace(text) {
		case hostsBegin:
			inside = true
		case hostsEnd:
			inside = false
			continue
		}
		fields := strings.Fields(text)
		if inside || (h.Hostname != "" && len(fields) > 1 && slices.Contains(fields[1:], h.Hostname)) {
			continue
		}
		b.WriteString(strings.TrimSuffix(text, "\n") + "\n")
	}
	return b.String()
}

// CheckHost returns an error unless extra has the form NAME:ADDRESS.
func CheckHost(extra string) error {
	_, _, err := splitHost(extra)
	return err
}

func splitHost(extra string) (name string, address netip.Addr, err error) {
	name, text, ok := strings.Cut(extra, ":")
	address, err = netip.ParseAddr(strings.Trim(text, "[]"))
	if !ok || err != nil || name == "" || strings.ContainsAny(name, " \t\r\n#") {
		return "", address, fmt.Errorf("invalid host %q, should be NAME:ADDRESS", extra)
	}
	return name, address, nil
}

// MaxHostname is the kernel's limit for a host name including its domain, in bytes (uts_namespace(7)).
const MaxHostname = 64

// Naming derives the host names of containers that were given none.
type Naming struct {
	Domain      string         // such as "weave.local."; "" disables naming
	FromLabel   string         // a label whose value replaces the container's name, or ""
	Match       *regexp.Regexp // nil leaves the name unchanged
	Replacement string         // in regexp.Expand's syntax, used with Match
}

// Hostname returns the host name for a container with this name and these labels. It reports false if the domain or the name is empty, or
// if both together exceed MaxHostname.
func (n Naming) Hostname(name string, labels map[string]string) (string, bool) {
	if n.Domain == "" {
		return "", false
	}
	if value, ok := labels[n.FromLabel]; ok && n.FromLabel != "" {
		name = value
	}
	if n.Match != nil {
		name = n.Match.ReplaceAllString(name, n.Replacement)
	}
	fits := len(name)+1+len(strings.TrimSuffix(n.Domain, ".")) <= MaxHostname
	return name, name != "" && fits
}
