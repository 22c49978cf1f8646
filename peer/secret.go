package peer

import (
	"crypto/sha256"
	"encoding/base32"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"
)

// MaxSecrets limits the passwords that a peer accepts at a time.
const MaxSecrets = 8

// SecretID identifies a password. It is sent only to members of the network. Guessing the password from it costs as much as guessing by
// connecting.
type SecretID uint64

// String returns the ID in 16 hexadecimal digits.
func (id SecretID) String() string { return fmt.Sprintf("%016x", uint64(id)) }

// Secret is the key material derived from a password.
type Secret struct {
	ID  SecretID
	PSK [32]byte // of control connections and data sessions
}

// NoPassword is the secret that admits peers without a password. It is in the list while an open network is being given its first password.
// An empty list means the same as a list with only NoPassword.
var NoPassword = SecretFrom([32]byte{})

// Passwordless reports whether a peer with these secrets admits peers that have no password.
func Passwordless(ids []SecretID) bool { return len(ids) == 0 || slices.Contains(ids, NoPassword.ID) }

// inCommon reports whether two peers accept a common secret.
func inCommon(ours, theirs []SecretID) bool {
	return Passwordless(ours) && Passwordless(theirs) ||
		slices.ContainsFunc(ours, func(id SecretID) bool { return slices.Contains(theirs, id) })
}

// SecretOf derives the secret of a password, which takes about 30 ms.
func SecretOf(password string) Secret { return SecretFrom(PSK(password)) }

// SecretsOf derives the secrets of several passwords. Alternative spellings come last, as far as there is room.
func SecretsOf(passwords []string) (list []Secret, err error) {
	var more []Secret
	for _, p := range passwords {
		for i, text := range Spellings(p) {
			switch s := SecretOf(text); {
			case i > 0:
				more = append(more, s)
			case slices.Contains(list, s):
			default:
				if list, err = AddSecret(list, s); err != nil {
					return nil, err
				}
			}
		}
	}
	return AddSpellings(list, more), nil
}

// Spellings returns the forms in which a password is accepted: nearly always one, and none if it is blank.
//
// The first form does not depend on how the password was typed or saved. It is in NFC, has plain spaces (as OpaqueString in RFC 8265), and
// has no leading or trailing space. The verbatim and the trimmed form follow if they differ, because other hosts may have stored only the
// key of one of those.
func Spellings(password string) []string {
	plain := password
	if utf8.ValidString(password) {
		plain = norm.NFC.String(strings.Map(plainSpace, password))
	}
	if plain = strings.TrimSpace(plain); plain == "" {
		return nil
	}
	out := []string{plain}
	for _, text := range []string{password, strings.TrimSpace(password)} {
		if !slices.Contains(out, text) {
			out = append(out, text)
		}
	}
	return out
}

// plainSpace maps every kind of space to U+0020, and drops the space without width. All hosts must derive the same key, so this is part of
// the protocol.
func plainSpace(r rune) rune {
	switch {
	case r == '\ufeff':
		return -1
	case unicode.Is(unicode.Zs, r):
		return ' '
	}
	return r
}

// SecretFrom returns the secret with a pre-shared key.
func SecretFrom(psk [32]byte) Secret {
	sum := sha256.Sum256(append([]byte("weave secret id v1\x00"), psk[:]...))
	return Secret{ID: SecretID(binary.BigEndian.Uint64(sum[:])), PSK: psk}
}

// CommonSecret returns the pre-shared key for a data session: of the secrets that both ends accept, the one with the lowest ID, so that
// both ends agree. If both ends admit peers without a password, it falls back to the zero key. ok is false if they have nothing in common.
func CommonSecret(ours []Secret, theirs []SecretID) (psk [32]byte, ok bool) {
	best := SecretID(0)
	for _, s := range ours {
		if slices.Contains(theirs, s.ID) && (!ok || s.ID < best) {
			best, psk, ok = s.ID, s.PSK, true
		}
	}
	return psk, ok || Passwordless(IDsOf(ours)) && Passwordless(theirs)
}

// IDsOf returns the sorted IDs of the secrets.
func IDsOf(secrets []Secret) []SecretID {
	out := make([]SecretID, 0, len(secrets))
	for _, s := range secrets {
		out = append(out, s.ID)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// MarshalSecrets encodes secrets for UnmarshalSecrets. The result contains the keys in clear and must be kept private.
func MarshalSecrets(secrets []Secret) []byte {
	var out []byte
	for _, s := range secrets {
		out = append(out, s.PSK[:]...)
	}
	return out
}

// UnmarshalSecrets decodes the output of MarshalSecrets.
func UnmarshalSecrets(b []byte) ([]Secret, error) { return unmarshalSecrets(b, MaxSecrets) }

// MaxRetired limits the retired passwords that a peer remembers.
const MaxRetired = 4096

// UnmarshalRetired is like UnmarshalSecrets, for up to MaxRetired secrets.
func UnmarshalRetired(b []byte) ([]Secret, error) { return unmarshalSecrets(b, MaxRetired) }

func unmarshalSecrets(b []byte, most int) ([]Secret, error) {
	if len(b)%32 != 0 || len(b) > 32*most {
		return nil, fmt.Errorf("restore passwords: %d bytes", len(b))
	}
	var out []Secret
	for psk := range slices.Chunk(b, 32) {
		out = append(out, SecretFrom([32]byte(psk)))
	}
	return out, nil
}

// AddSecret returns the list with s appended. It returns an error if s is already present or the list is full.
func AddSecret(list []Secret, s Secret) ([]Secret, error) {
	if slices.Contains(list, s) {
		return list, fmt.Errorf("password %s is accepted already", s.ID)
	}
	if len(list) >= MaxSecrets {
		return list, fmt.Errorf("%d passwords are accepted, which is the limit: retire one first", len(list))
	}
	return append(slices.Clip(list), s), nil
}

// AddSpellings appends the secrets in more that are new, as far as there is room.
func AddSpellings(list, more []Secret) []Secret {
	for _, s := range more {
		if next, err := AddSecret(list, s); err == nil {
			list = next
		}
	}
	return list
}

// WithNone returns the list with NoPassword appended. In a full list it replaces the last secret.
func WithNone(list []Secret) []Secret {
	return append(slices.Clip(list[:min(len(list), MaxSecrets-1)]), NoPassword)
}

// RetireSecret returns the list without the given secret. It returns an error if that secret is absent or the only one.
func RetireSecret(list []Secret, id SecretID) ([]Secret, error) {
	at := slices.IndexFunc(list, func(s Secret) bool { return s.ID == id })
	switch {
	case at < 0:
		return list, fmt.Errorf("password %s is not among those accepted", id)
	case len(list) == 1:
		return list, fmt.Errorf("password %s is the only one: add another first", id)
	}
	return slices.Delete(slices.Clone(list), at, at+1), nil
}

// An Invitation admits hosts that do not know the network's password. Its text form is SECRET@ADDRESS[,ADDRESS...].
type Invitation struct {
	Secret    string   // 26 base32 digits (RFC 4648), in lower case
	Addresses []string // host[:port] of the inviting host
}

const invitationBytes = 16

// ErrInvitation is returned for text that is not an invitation.
var ErrInvitation = errors.New("this is not an invitation: 'weave invite', on a host of the network, prints the whole command")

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
	if !IsInvitationSecret(secret) {
		return Invitation{}, ErrInvitation
	}
	i := Invitation{Secret: strings.ToLower(secret), Addresses: strings.Split(addresses, ",")}
	for _, a := range i.Addresses {
		if _, err := ParseTarget(a, 1); err != nil {
			return Invitation{}, fmt.Errorf("%w (%w)", ErrInvitation, err)
		}
	}
	return i, nil
}

// IsInvitationSecret reports whether text has the form of Invitation.Secret, in any case.
func IsInvitationSecret(text string) bool {
	raw, err := invitationDigits.DecodeString(strings.ToUpper(text))
	return err == nil && len(raw) == invitationBytes
}

func (i Invitation) String() string { return i.Secret + "@" + strings.Join(i.Addresses, ",") }

// PSK returns the pre-shared key for the handshake with the inviting host. The secret has 128 random bits and needs no key stretching.
func (i Invitation) PSK() [32]byte {
	return sha256.Sum256([]byte("weave invitation v1\x00" + i.Secret))
}
