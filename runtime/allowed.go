package runtime

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"
	"unicode"
)

// LabelAllow lists the addresses and subnets that a container may use besides those that weave has given it.
const LabelAllow = "weave.allow-addresses"

// maxAllowed limits the entries of LabelAllow.
const maxAllowed = 32

// NoSources are the subnets that no interface has an address of, and that of weave's name server. LabelAllow never covers them.
var NoSources = []netip.Prefix{
	netip.MustParsePrefix("0.0.0.0/8"), netip.MustParsePrefix("127.0.0.0/8"), netip.MustParsePrefix("224.0.0.0/3"), serviceRange,
	netip.MustParsePrefix("::/8"), netip.MustParsePrefix("ff00::/8"),
}

// AllowedBy returns the entries of LabelAllow, sorted. Commas or spaces separate them. A single address becomes a prefix of full length.
func AllowedBy(labels map[string]string) ([]netip.Prefix, error) {
	words := strings.FieldsFunc(labels[LabelAllow], func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	if len(words) > maxAllowed {
		return nil, fmt.Errorf("label %s: it has %d entries, and %d is the limit; join addresses to subnets", LabelAllow, len(words), maxAllowed)
	}
	var list []netip.Prefix
	for _, word := range words {
		p, err := parseAllowed(word)
		if err != nil {
			return nil, fmt.Errorf("label %s: %w", LabelAllow, err)
		}
		list = append(list, p)
	}
	slices.SortFunc(list, netip.Prefix.Compare)
	return slices.Compact(list), nil
}

func parseAllowed(word string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(word)
	if a, bad := netip.ParseAddr(word); bad == nil && a.Zone() == "" {
		p, err = a.Prefix(a.BitLen())
	}
	switch {
	case err != nil:
		return p, fmt.Errorf("%.64q is no address or subnet; write a list such as 10.47.0.100,192.168.7.0/24,fd00::100", word)
	case p != p.Masked():
		return p, fmt.Errorf("%s has host bits; write %s for the address, or %s for the whole subnet", word, p.Addr(), p.Masked())
	case slices.ContainsFunc(NoSources, func(s netip.Prefix) bool { return Covers(s, p) }):
		return p, fmt.Errorf("no container can send from %s; list unicast addresses, since receiving multicast needs no label", word)
	}
	return p, nil
}

// Covers reports whether a subnet contains all of another.
func Covers(outer, inner netip.Prefix) bool {
	return outer.Bits() <= inner.Bits() && outer.Contains(inner.Addr())
}

// A port's Forgery counts at most one drop in each ForgeryStep, and ends ForgeryTimeout after the last. The step is shorter than the
// second after which ARP is repeated.
const (
	ForgeryStep    = 900 * time.Millisecond
	ForgeryTimeout = 15 * time.Second
)

// A Forgery describes the frames that a port's guard has dropped of late. It leaves out those from IPv6's link-local addresses, which a
// kernel sends unasked.
type Forgery struct {
	Steps int          // how many periods of ForgeryStep had a drop
	Addrs []netip.Addr // some of the frames' sources, forged or not; the latest first
	MACs  []MAC        // likewise
}
