package dns

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// Limits of names and records (RFC 1035, 2.3.4, in text form).
const (
	MaxName     = 253 // bytes, without the trailing dot
	MaxLabel    = 63
	MaxOwnerID  = 128 // bytes
	MaxServices = 64  // per record
	MaxHosts    = 8   // per record
	maxHealth   = 16  // bytes
)

// ErrRecord is wrapped by all errors about invalid records.
var ErrRecord = errors.New("invalid record")

// Canonical returns name in lower case without the trailing dot.
func Canonical(name string) string { return strings.ToLower(strings.TrimSuffix(name, ".")) }

// Domain is the network's DNS domain in canonical form, such as "weave.local".
type Domain string

// ParseDomain parses a domain, with or without a trailing dot.
func ParseDomain(text string) (Domain, error) {
	d := Canonical(text)
	if err := checkName(d); err != nil {
		return "", fmt.Errorf("domain %q: %w", text, err)
	}
	return Domain(d), nil
}

// String returns the domain with a trailing dot, as users see it.
func (d Domain) String() string { return string(d) + "." }

// Holds reports whether a canonical name is below the domain. The domain itself is not.
func (d Domain) Holds(name string) bool {
	cut := len(name) - len(d)
	return cut > 1 && name[cut-1] == '.' && name[cut:] == string(d)
}

// holdsBytes is like Holds, and does not allocate.
func (d Domain) holdsBytes(name []byte) bool {
	cut := len(name) - len(d)
	return cut > 1 && name[cut-1] == '.' && string(name[cut:]) == string(d)
}

// Qualify appends the domain to a single-label name, as resolvers do, and to its wildcard. It strips a trailing dot.
func (d Domain) Qualify(name string) string {
	if bare := strings.TrimSuffix(name, "."); !strings.Contains(strings.TrimPrefix(bare, WildcardPrefix), ".") && bare != "" {
		return bare + "." + string(d)
	}
	return strings.TrimSuffix(name, ".")
}

// Complete appends the domain to any name that is not already below it. It strips a trailing dot.
func (d Domain) Complete(name string) string {
	if bare := strings.TrimSuffix(name, "."); !d.Holds(Canonical(bare)) {
		return bare + "." + string(d)
	}
	return strings.TrimSuffix(name, ".")
}

// checkName checks the length of a name and its labels. Labels consist of letters, digits, hyphens and underscores.
func checkName(name string) error {
	if len(name) == 0 || len(name) > MaxName {
		return fmt.Errorf("%w: a name has 1 to %d characters", ErrRecord, MaxName)
	}
	label := 0
	for i := range len(name) {
		switch c := name[i]; {
		case c == '.':
			if label == 0 {
				return fmt.Errorf("%w: %q has an empty label", ErrRecord, name)
			}
			label = 0
			continue
		case c >= 'a' && c <= 'z', c >= 'A' && c <= 'Z', c >= '0' && c <= '9', c == '-', c == '_':
		default:
			return fmt.Errorf("%w: %q has a character other than letters, digits, hyphens and underscores", ErrRecord, name)
		}
		if label++; label > MaxLabel {
			return fmt.Errorf("%w: a label of %q has more than %d characters", ErrRecord, name, MaxLabel)
		}
	}
	if label == 0 {
		return fmt.Errorf("%w: %q has an empty label", ErrRecord, name)
	}
	return nil
}

// Service is a port that a record's holder serves. It answers SRV queries for _name._proto.NAME and _port._proto.NAME.
type Service struct {
	Name  string // "http"; may be empty
	Proto string // "tcp", "udp" or "sctp"
	Port  uint16
}

// Role is what a name is to its holder. It decides which name a reverse look-up gives.
type Role uint8

// Roles. One that a later release adds counts as Own.
const (
	Own   Role = iota
	Alias      // a further name, which other holders may have too
	Added      // given by hand
)

// Record is a name with one address.
type Record struct {
	Name     string // without the trailing dot, in its original case
	OwnerID  string `json:"Ident"` // the holder's owner ID; the tag is its name in the state file
	Addr     netip.Addr
	Services []Service
	Role     Role `json:",omitempty"`
	// Hosts are the holder's host names. They resolve like Name, but are no entries of their own, and no reverse look-up gives them.
	Hosts []string `json:",omitempty"`
	// Health is "" if the holder is fit, and otherwise a word for the reason, such as "unhealthy". Clients get an unfit holder's address
	// only if they see no fit one under the name, or are such a holder themselves. It is not saved with the record.
	Health string `json:"-"`
}

// names returns the canonical names that resolve to the record.
func (r *Record) names() []string {
	all := []string{Canonical(r.Name)}
	for _, host := range r.Hosts {
		if host = Canonical(host); !slices.Contains(all, host) {
			all = append(all, host)
		}
	}
	return all
}

func (r Record) check() error {
	if err := checkPattern(r.Name); err != nil {
		return err
	}
	if len(r.OwnerID) == 0 || len(r.OwnerID) > MaxOwnerID || strings.ContainsFunc(r.OwnerID, unprintable) {
		return fmt.Errorf("%w: a holder is named by 1 to %d printable characters", ErrRecord, MaxOwnerID)
	}
	if a := r.Addr; !a.IsValid() || a.IsUnspecified() || a.IsMulticast() || a.Is4In6() || a.Zone() != "" {
		return fmt.Errorf("%w: %v is no address that a name can have", ErrRecord, a)
	}
	if len(r.Services) > MaxServices {
		return fmt.Errorf("%w: more than %d services", ErrRecord, MaxServices)
	}
	if len(r.Health) > maxHealth || strings.ContainsFunc(r.Health, func(c rune) bool { return c < 'a' || c > 'z' }) {
		return fmt.Errorf("%w: health is a word of at most %d small letters", ErrRecord, maxHealth)
	}
	if len(r.Hosts) > MaxHosts {
		return fmt.Errorf("%w: more than %d host names", ErrRecord, MaxHosts)
	}
	for _, host := range r.Hosts {
		if err := checkName(host); err != nil {
			return err
		}
	}
	for _, s := range r.Services {
		if err := s.check(); err != nil {
			return err
		}
	}
	return nil
}

func (s Service) check() error {
	if s.Port == 0 || (s.Proto != "tcp" && s.Proto != "udp" && s.Proto != "sctp") {
		return fmt.Errorf("%w: service %d/%s should be a port of tcp, udp or sctp", ErrRecord, s.Port, s.Proto)
	}
	if s.Name == "" {
		return nil
	}
	if len(s.Name) > MaxLabel || strings.Contains(s.Name, ".") {
		return fmt.Errorf("%w: service name %q is no label", ErrRecord, s.Name)
	}
	return checkName(s.Name)
}

func unprintable(r rune) bool { return r < ' ' || r == 0x7f || r == '�' }
