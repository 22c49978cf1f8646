package peer

import (
	"bytes"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
)

// NameLen is the length of a Name in bytes.
const NameLen = 6

// Name identifies a peer to users and in routes. It has the form of a unicast MAC address because the host's bridge uses it as its MAC. The
// zero Name means "no peer".
type Name [NameLen]byte

var errName = errors.New("should be six hexadecimal bytes such as 8a:3e:3e:3e:3e:3e, or short such as ::1")

// ParseName parses a name in MAC notation. As in IPv6, one "::" stands for the missing zero bytes: "::1" is 00:00:00:00:00:01. It rejects
// the zero name and names with the multicast bit set.
func ParseName(s string) (Name, error) {
	head, tail, short := strings.Cut(s, "::")
	front, okFront := parseOctets(head)
	back, okBack := parseOctets(tail)
	have := len(front) + len(back)
	if !okFront || !okBack || have > NameLen || (short && have == NameLen) || (!short && have != NameLen) {
		return Name{}, fmt.Errorf("parse peer name %q: %w", s, errName)
	}
	var n Name
	copy(n[:], front)
	copy(n[NameLen-len(back):], back)
	if n.IsZero() {
		return Name{}, fmt.Errorf("parse peer name %q: the zero name is reserved", s)
	}
	if n[0]&1 != 0 {
		return Name{}, fmt.Errorf("parse peer name %q: a multicast address cannot name a peer (first byte is odd)", s)
	}
	return n, nil
}

func parseOctets(s string) (out []byte, ok bool) {
	if s == "" {
		return nil, true
	}
	for part := range strings.SplitSeq(s, ":") {
		v, err := strconv.ParseUint(part, 16, 8)
		if err != nil || len(part) > 2 || len(out) == NameLen {
			return nil, false
		}
		out = append(out, byte(v))
	}
	return out, true
}

// NameFromKey derives the default name of a peer: the first six bytes of a SHA-256 hash of the key, as a locally administered unicast
// address.
func NameFromKey(k PublicKey) Name {
	sum := sha256.Sum256(append([]byte("weave peer name v1\x00"), k[:]...))
	n := Name(sum[:NameLen])
	n[0] = n[0]&^1 | 2
	return n
}

// nameFromBytes converts the wire form of a name. ok is false for a wrong length or the zero name.
func nameFromBytes(b []byte) (n Name, ok bool) {
	if len(b) != NameLen {
		return Name{}, false
	}
	return Name(b), !Name(b).IsZero()
}

// String returns the name in MAC notation.
func (n Name) String() string { return net.HardwareAddr(n[:]).String() }

// IsZero reports whether n is the zero name, which no peer has.
func (n Name) IsZero() bool { return n == Name{} }

// Compare orders names by their bytes.
func (n Name) Compare(o Name) int { return bytes.Compare(n[:], o[:]) }

// MarshalText returns the same text as String.
func (n Name) MarshalText() ([]byte, error) { return []byte(n.String()), nil }

// UnmarshalText parses the output of MarshalText, including the zero name.
func (n *Name) UnmarshalText(b []byte) error {
	if string(b) == (Name{}).String() {
		*n = Name{}
		return nil
	}
	v, err := ParseName(string(b))
	if err != nil {
		return err
	}
	*n = v
	return nil
}

// Label formats a peer for users, as mac(nickname).
func Label(n Name, nickname string) string { return n.String() + "(" + nickname + ")" }
