package peer

import (
	"crypto/sha256"
	"encoding/base32"
	"errors"
	"fmt"
	"io"
	"strings"
)

// An Invitation admits hosts that do not know the network's password. Its text form is SECRET@ADDRESS[,ADDRESS...].
type Invitation struct {
	Secret    string   // 26 base32 digits (RFC 4648), in lower case
	Addresses []string // host[:port] of the inviting host
}

const invitationBytes = 16

// ErrInvitation is returned for text that is not an invitation.
var ErrInvitation = errors.New("this is no invitation: 'weave invite', on a host of the network, prints the whole command")

var invitationDigits = base32.StdEncoding.WithPadding(base32.NoPadding)

// NewInvitation creates an invitation from 16 bytes read from random.
func NewInvitation(random io.Reader, addresses []string) (Invitation, error) {
	var secret [invitationBytes]byte
	if _, err := io.ReadFull(random, secret[:]); err != nil {
		return Invitation{}, fmt.Errorf("make invitation: %w", err)
	}
	return Invitation{Secret: strings.ToLower(invitationDigits.EncodeToString(secret[:])), Addresses: addresses}, nil
}

// ParseInvitation parses the output of String. It ignores the case of the secret and surrounding spaces.
func ParseInvitation(text string) (Invitation, error) {
	secret, addresses, _ := strings.Cut(strings.TrimSpace(text), "@")
	secret = strings.ToLower(secret)
	raw, err := invitationDigits.DecodeString(strings.ToUpper(secret))
	if err != nil || len(raw) != invitationBytes {
		return Invitation{}, ErrInvitation
	}
	i := Invitation{Secret: secret, Addresses: strings.Split(addresses, ",")}
	for _, a := range i.Addresses {
		if _, err := ParseTarget(a, 1); err != nil {
			return Invitation{}, fmt.Errorf("%w (%w)", ErrInvitation, err)
		}
	}
	return i, nil
}

func (i Invitation) String() string { return i.Secret + "@" + strings.Join(i.Addresses, ",") }

// PSK returns the pre-shared key for the handshake with the inviting host. The secret has 128 random bits and needs no key stretching.
func (i Invitation) PSK() [32]byte {
	return sha256.Sum256([]byte("weave invitation v1\x00" + i.Secret))
}
