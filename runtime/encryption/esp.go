package encryption

import (
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"
	"time"
)

// Parameters of ESP (RFC 4303) with AES-256-GCM (RFC 4106).
const (
	// ESPLabel and ESPSecretLen describe the secret that a session exports for DeriveESP.
	ESPLabel     = "weave v1 vxlan in esp"
	ESPSecretLen = 32
	// ESPKeyLen is the length of a key: 32 bytes, and 4 of salt.
	ESPKeyLen = 36
	// espAround is the unencrypted overhead: SPI and sequence number, IV, and tag. espInside is the encrypted overhead: the UDP, VXLAN and
	// Ethernet headers, the pad length and the next header. The encrypted part is padded to a multiple of four bytes.
	espAround = 8 + 8 + 16
	espInside = 8 + 8 + 14 + 2
	// espReserved is the first usable SPI. IANA reserves the lower ones.
	espReserved = 256
	// espSettle is the delay before new keys are used for sending. By then the other end has installed them in its kernel.
	espSettle = 2 * time.Second
	// espSpent is how long a replaced outbound state is kept. A packet that has already selected the state would be lost without it.
	espSpent = 2 * time.Second
	// espAdopt is how long the other end's daemon must have run after a handshake. By then it sends with the new keys.
	espAdopt = 15 * time.Second
)

// ESPKey is the key for one direction.
type ESPKey struct {
	SPI uint32
	Key [ESPKeyLen]byte
}

// Generation holds the keys from one handshake.
type Generation struct {
	Out, In   ESPKey
	Since     time.Time // when the handshake completed on this host
	Confirmed bool      // the other end is known to have the keys
}

// DeriveESP derives the keys for both directions from a shared secret. One end's out is the other's in. initiator is true at the end that
// began the handshake.
func DeriveESP(secret []byte, initiator bool) (out, in ESPKey, err error) {
	if len(secret) != ESPSecretLen {
		return out, in, fmt.Errorf("derive ESP keys: a secret of %d bytes, want %d", len(secret), ESPSecretLen)
	}
	if out, err = deriveESP(secret, "from initiator"); err == nil {
		in, err = deriveESP(secret, "from responder")
	}
	if err != nil {
		return ESPKey{}, ESPKey{}, fmt.Errorf("derive ESP keys: %w", err)
	}
	if !initiator {
		out, in = in, out
	}
	return out, in, nil
}

func deriveESP(secret []byte, direction string) (k ESPKey, err error) {
	b, err := hkdf.Expand(sha256.New, secret, "weave v1 esp "+direction, 4+ESPKeyLen)
	if err != nil {
		return k, err
	}
	k.SPI = binary.BigEndian.Uint32(b)
	if k.SPI < espReserved {
		k.SPI |= espReserved
	}
	copy(k.Key[:], b[4:])
	clear(b)
	return k, nil
}

// IPsecOf sets the keys of s from a peer's generations, which are ordered oldest first. All generations are accepted inbound. Outbound uses
// the newest one that is confirmed and older than espSettle, or else the oldest confirmed one. Each end therefore has new keys before the
// other sends with them.
func IPsecOf(s IPsec, generations []Generation, now time.Time) IPsec {
	s.In, s.Out, s.Spent = nil, nil, nil
	for _, g := range generations {
		s.In = append(s.In, g.In)
		if !g.Confirmed || s.Out != nil && now.Sub(g.Since) < espSettle {
			continue
		}
		if s.Out != nil && now.Sub(g.Since) < espSettle+espSpent {
			s.Spent = append(s.Spent, *s.Out)
		}
		s.Out = &g.Out
	}
	return s
}

// Adopting reports whether the states of an earlier daemon or session should stay in the kernel. They stay until both ends have
// changed to one of the generations. ran is the latest time at which the other end's daemon is known to have run.
func Adopting(generations []Generation, ran time.Time) bool {
	return !slices.ContainsFunc(generations, func(g Generation) bool { return g.Confirmed && ran.Sub(g.Since) >= espAdopt })
}

// ESPFit returns the largest container packet that VXLAN in ESP carries in an IP packet of size bytes.
func ESPFit(size int, v6 bool) int { return (ipPayload(size, v6)-espAround)&^3 - espInside }

// ipPayload returns the space after the header in an IP packet of size bytes.
func ipPayload(size int, v6 bool) int {
	if v6 {
		return size - 40
	}
	return size - 20
}
