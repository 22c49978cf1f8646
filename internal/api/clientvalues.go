package api

import (
	"crypto/ecdh"
	"encoding/base64"
	"fmt"
	"net/netip"
	"strings"
	"time"

	"weave.example/weave/internal/util/spelling"
)

// PublicKey is a WireGuard public key. Its text is base64, as in a configuration file.
type PublicKey [32]byte

// String returns the key in base64.
func (k PublicKey) String() string { return base64.StdEncoding.EncodeToString(k[:]) }

// MarshalText implements encoding.TextMarshaler.
func (k PublicKey) MarshalText() ([]byte, error) { return []byte(k.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler. The error does not quote text, which may be a private key given by mistake.
func (k *PublicKey) UnmarshalText(text []byte) error {
	raw, err := base64.StdEncoding.Strict().DecodeString(strings.TrimSpace(string(text)))
	if err != nil || len(raw) != len(k) {
		return Invalid("invalid public key, should be 44 characters of base64, as 'wg pubkey' prints them")
	}
	*k = PublicKey(raw)
	return nil
}

// check refuses a point of low order, with which the shared secret is zero for every private key.
func (k PublicKey) check() error {
	public, _ := ecdh.X25519().NewPublicKey(k[:]) // neither constructor fails for 32 bytes
	private, _ := ecdh.X25519().NewPrivateKey(make([]byte, len(k)))
	if _, err := private.ECDH(public); err != nil {
		return Invalid("invalid public key: it belongs to no private key")
	}
	return nil
}

// ParsePublicKey parses and checks a client's key.
func ParsePublicKey(text string) (k PublicKey, err error) {
	if err := k.UnmarshalText([]byte(text)); err != nil {
		return k, err
	}
	return k, k.check()
}

// ParseClientSubnet parses the subnet of a client, or one of a site behind it.
func ParseClientSubnet(text string) (netip.Prefix, error) {
	p, err := netip.ParsePrefix(text)
	if err != nil {
		return p, invalidSubnet(text)
	}
	return p, checkClientSubnet(p)
}

func checkClientSubnet(p netip.Prefix) error {
	switch {
	case p.Addr().Is4In6():
		return invalidSubnet(p.String())
	case p != p.Masked():
		return Invalid(fmt.Sprintf("invalid subnet %q: that is an address in %s", p, p.Masked()))
	}
	return nil
}

func invalidSubnet(text string) error {
	return Invalid(fmt.Sprintf("invalid subnet %q, should be ADDRESS/LENGTH, such as 192.168.7.0/24", text))
}

// Lifetime is the time until a client expires. Zero means never.
type Lifetime time.Duration

// String is the inverse of ParseLifetime.
func (l Lifetime) String() string {
	if l == 0 {
		return "never"
	}
	return time.Duration(l).String()
}

// Set is like ParseLifetime.
func (l *Lifetime) Set(text string) (err error) {
	*l, err = ParseLifetime(text)
	return err
}

// ParseLifetime parses the time until a client expires: "never", for which it returns zero, or at least a second in the syntax of
// spelling.ParseDuration.
func ParseLifetime(text string) (Lifetime, error) {
	if text == "never" {
		return 0, nil
	}
	d, err := spelling.ParseDuration(text)
	if err != nil || d < time.Second {
		return 0, Invalid(fmt.Sprintf("invalid time %q, should be a second or more, such as 90s, 12h, 30d or 2w, or never", text))
	}
	return Lifetime(d), nil
}
