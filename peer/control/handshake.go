package control

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/flynn/noise"
)

// After the prefaces come handshake packets, Noise XXpsk3 (noiseprotocol.org,
// revision 34) with 25519, ChaChaPoly and BLAKE2s:
//
//	 0        2      3
//	+--------+------+---------------- - -
//	| length | kind | payload
//	+--------+------+---------------- - -
//
// length counts kind and payload, big endian.
//
//	dialler                        listener
//	  | preface ------------------->  |
//	  | <------------------- preface  |
//	  | message: e ---------------->  |
//	  | <------- message: e, ee, s, es|
//	  | message: s, se, psk ------->  |
//	  | <-------------------- accept  |   or reject, in clear, and the end
//
// accept carries the listener's first transport message, which is empty and proves to the dialler that the listener has the password.
// reject carries a one-byte reason. It is not authenticated, and only affects how the failure is reported.
const (
	kindMessage = 1
	kindAccept  = 2
	kindReject  = 3
	kindGrant   = 4 // the credentials for an invited dialler, see Transport.Redeem

	rejectHandshake = 1 // a message did not authenticate
	rejectPassword  = 2 // the last message did not authenticate: the PSKs differ

	maxHandshake = 1024 // maximum length of a handshake packet, in bytes
	prologue     = "weave control\x00"
)

var (
	errTampered = errors.New("handshake did not authenticate: it was altered on the way, or the other end is broken")
	errPacket   = errors.New("malformed handshake packet")
)

// session is the result of a handshake.
type session struct {
	static     [32]byte
	psk        [32]byte // the key that both ends hold
	invited    bool     // the dialler used an invitation, and psk is its key
	version    uint8
	send, recv *noise.CipherState
}

// handshake is one end of one handshake, over a stream with a deadline.
type handshake struct {
	rw   io.ReadWriter
	key  noise.DHKey
	psks [][32]byte // the dialler's key, or all keys that the listener accepts
	ours preface
	hs   *noise.HandshakeState

	config noise.Config // of hs
	seed   [32]byte     // the randomness for our ephemeral key
	first  []byte       // the other end's first message
	admit  func() error // if set, the listener calls it before any expensive work
	ring   *keyring     // if set, the listener selects psks from it by the dialler's preface
}

// dial runs the dialling end.
func (h *handshake) dial() (session, error) {
	mine := h.ours.append(nil)
	if _, err := h.rw.Write(mine); err != nil {
		return session{}, err
	}
	theirs, err := readPreface(h.rw)
	if foreign, ok := errors.AsType[*ForeignError](err); ok {
		foreign.readOn(h.rw)
	}
	if err != nil {
		return session{}, err
	}
	version, err := h.begin(true, mine, theirs)
	if err != nil {
		return session{}, err
	}
	if _, _, err := h.write(); err != nil {
		return session{}, err
	}
	if err := h.read(); err != nil {
		return session{}, err
	}
	send, recv, err := h.write()
	if err != nil {
		return session{}, err
	}
	if err := h.awaitAccept(recv); err != nil {
		return session{}, h.explain(err)
	}
	return h.session(version, send, recv), nil
}

// listen runs the listening end. On failure it sends the reason if that helps the dialler, so the caller should use closeGently.
func (h *handshake) listen() (session, error) {
	theirs, err := readPreface(h.rw)
	if err != nil {
		return session{}, err
	}
	if h.admit != nil {
		if err := h.admit(); err != nil {
			return session{}, err
		}
	}
	if h.ring != nil {
		h.psks = h.ring.answer(theirs, &h.ours)
	}
	mine := h.ours.append(nil)
	if _, err := h.rw.Write(mine); err != nil {
		return session{}, err
	}
	version, err := h.begin(false, theirs, mine)
	if err != nil {
		return session{}, err
	}
	if err := h.read(); err != nil {
		return session{}, h.reject(rejectHandshake, err)
	}
	if _, _, err := h.write(); err != nil {
		return session{}, err
	}
	recv, send, err := h.readLast()
	switch {
	case errors.Is(err, errTampered) && h.ours.invited:
		return session{}, h.reject(rejectPassword, ErrInvitation)
	case errors.Is(err, errTampered) && h.ours.password:
		return session{}, h.reject(rejectPassword, ErrPassword)
	case err != nil:
		return session{}, h.reject(rejectHandshake, err)
	case h.ring != nil && !h.ring.allows([32]byte(h.config.PresharedKey), [32]byte(h.hs.PeerStatic())):
		return session{}, h.reject(rejectPassword, ErrPeerHasNoPassword)
	}
	accept, err := send.Encrypt(nil, nil, nil)
	if err != nil {
		return session{}, err
	}
	if err := sendPacket(h.rw, kindAccept, accept); err != nil {
		return session{}, err
	}
	return h.session(version, send, recv), nil
}

// begin checks the two prefaces, given in the order they were sent, and starts the Noise handshake.
func (h *handshake) begin(dialler bool, first, second []byte) (uint8, error) {
	other := first
	if dialler {
		other = second
	}
	theirs, err := parsePreface(other)
	if err != nil {
		return 0, err
	}
	version, err := agree(h.ours, theirs)
	if err != nil {
		return 0, err
	}
	pro := append(append([]byte(prologue), first...), second...)
	_, _ = rand.Read(h.seed[:]) // crypto/rand never fails
	h.config = noise.Config{
		CipherSuite: suite(), Pattern: noise.HandshakeXX, Initiator: dialler, Prologue: pro,
		PresharedKey: h.psks[0][:], PresharedKeyPlacement: 3, StaticKeypair: h.key, Random: bytes.NewReader(h.seed[:]),
	}
	if h.hs, err = noise.NewHandshakeState(h.config); err != nil {
		return 0, fmt.Errorf("start handshake: %w", err)
	}
	return version, nil
}

// readLast reads the dialler's last message, trying each PSK in turn. It is the first message that depends on the PSK.
func (h *handshake) readLast() (cs1, cs2 *noise.CipherState, err error) {
	payload, err := readPacket(h.rw, kindMessage)
	if err != nil {
		return nil, nil, err
	}
	for i := range h.psks {
		if i > 0 {
			h.restart(h.psks[i])
		}
		if _, cs1, cs2, err = h.hs.ReadMessage(nil, payload); err == nil {
			return cs1, cs2, nil
		}
	}
	return nil, nil, errTampered
}

// restart replays the first two messages into a new Noise state with another PSK. With the same ephemeral key it produces the message that
// the dialler already has. Errors are ignored: these steps have succeeded before, and a broken state fails the next read.
func (h *handshake) restart(psk [32]byte) {
	h.config.PresharedKey, h.config.Random = psk[:], bytes.NewReader(h.seed[:])
	hs, err := noise.NewHandshakeState(h.config)
	if err != nil {
		return
	}
	_, _, _, _ = hs.ReadMessage(nil, h.first)
	_, _, _, _ = hs.WriteMessage(nil, nil)
	h.hs = hs
}

func suite() noise.CipherSuite {
	return noise.NewCipherSuite(noise.DH25519, noise.CipherChaChaPoly, noise.HashBLAKE2s)
}

func (h *handshake) session(version uint8, send, recv *noise.CipherState) session {
	s := session{version: version, psk: [32]byte(h.config.PresharedKey), invited: h.ours.invited, send: send, recv: recv}
	copy(s.static[:], h.hs.PeerStatic())
	clear(h.seed[:])
	return s
}

// write sends the next Noise message.
func (h *handshake) write() (cs1, cs2 *noise.CipherState, err error) {
	msg, cs1, cs2, err := h.hs.WriteMessage(nil, nil)
	if err != nil {
		return nil, nil, fmt.Errorf("write handshake: %w", err)
	}
	return cs1, cs2, sendPacket(h.rw, kindMessage, msg)
}

// read receives and processes the other end's first Noise message.
func (h *handshake) read() error {
	payload, err := readPacket(h.rw, kindMessage)
	if err != nil {
		return err
	}
	h.first = payload
	if _, _, _, err := h.hs.ReadMessage(nil, payload); err != nil {
		return errTampered
	}
	return nil
}

func (h *handshake) awaitAccept(recv *noise.CipherState) error {
	payload, err := readPacket(h.rw, kindAccept)
	if err != nil {
		return err
	}
	if body, err := recv.Decrypt(nil, nil, payload); err != nil || len(body) != 0 {
		return errTampered
	}
	return nil
}

// reject sends the reason for an authentication failure to the dialler, and returns err.
func (h *handshake) reject(code byte, err error) error {
	if code == rejectPassword || errors.Is(err, errTampered) {
		_ = sendPacket(h.rw, kindReject, []byte{code}) // best effort: the connection ends in any case
	}
	return err
}

// explain turns ErrPassword into the right error for a dialler that has no password.
func (h *handshake) explain(err error) error {
	switch {
	case !errors.Is(err, ErrPassword) || h.ours.password:
		return err
	case h.ours.invited:
		return ErrInvitation
	}
	return ErrPeerHasPassword
}

func sendPacket(w io.Writer, kind byte, payload []byte) error {
	b := binary.BigEndian.AppendUint16(nil, uint16(1+len(payload)))
	b = append(b, kind)
	_, err := w.Write(append(b, payload...))
	return err
}

// readPacket reads one packet of the given kind and returns its payload. It returns a reject packet as an error.
func readPacket(r io.Reader, kind byte) ([]byte, error) {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, closedEarly(err)
	}
	n := int(binary.BigEndian.Uint16(head[:]))
	if n < 1 || n > maxHandshake {
		return nil, errPacket
	}
	b := make([]byte, n)
	if _, err := io.ReadFull(r, b); err != nil {
		return nil, closedEarly(err)
	}
	switch b[0] {
	case kindReject:
		return nil, rejected(b[1:])
	case kind:
		return b[1:], nil
	}
	return nil, errPacket
}

func rejected(reason []byte) error {
	switch {
	case len(reason) == 1 && reason[0] == rejectPassword:
		return ErrPassword
	case len(reason) == 1 && reason[0] == rejectHandshake:
		return errTampered
	}
	return fmt.Errorf("peer refused the handshake (reason %x)", reason)
}

func closedEarly(err error) error {
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return errors.New("peer closed the connection during the handshake")
	}
	return err
}

// A keyring holds the pre-shared keys for control connections. The zero key stands for no password.
type keyring struct {
	psks    [][32]byte        // in the order in which they are tried when dialling
	guests  map[[32]byte]bool // static keys of peers that may connect without the password
	invited func() [][32]byte // may be nil
}

// SetPSKs replaces the pre-shared keys. Incoming connections may use any of them; outgoing ones try them in order. A list that contains
// the zero key admits all peers without a password, and so does an empty one without guests. Otherwise only the peers whose static keys are
// in guests may connect without one. Existing connections stay open.
func (t *Transport) SetPSKs(psks [][32]byte, guests map[[32]byte]bool) {
	if len(psks)+len(guests) == 0 {
		psks = [][32]byte{{}}
	}
	t.change(func(k *keyring) { k.psks, k.guests = slices.Clone(psks), guests })
}

// SetInvitations sets the function that returns the keys of the open invitations. It is called for each dialler that has one.
func (t *Transport) SetInvitations(psks func() [][32]byte) {
	t.change(func(k *keyring) { k.invited = psks })
}

func (t *Transport) change(how func(*keyring)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := *t.ring.Load()
	how(&next)
	t.ring.Store(&next)
}

// open reports whether any peer may connect without a password.
func (k *keyring) open() bool { return slices.Contains(k.psks, [32]byte{}) }

// secret returns the keys that are derived from passwords.
func (k *keyring) secret() [][32]byte {
	return slices.DeleteFunc(slices.Clone(k.psks), func(psk [32]byte) bool { return psk == [32]byte{} })
}

// answer returns the keys to try for a dialler with the preface theirs, and sets the flags of our preface to match.
func (k *keyring) answer(theirs []byte, ours *preface) [][32]byte {
	psks := k.secret()
	ours.password = len(psks) > 0
	p, err := parsePreface(theirs)
	var invited [][32]byte
	if p.invited && k.invited != nil {
		invited = k.invited()
	}
	switch {
	case err != nil: // the handshake reports it
	case len(invited) > 0:
		ours.password, ours.invited = false, true
		return invited
	case !p.password && (k.open() || len(k.guests) > 0):
		ours.password = false
	}
	if !ours.password {
		return [][32]byte{{}}
	}
	return psks
}

// allows reports whether the peer with this static key may connect with psk.
func (k *keyring) allows(psk, static [32]byte) bool {
	return psk != [32]byte{} || k.open() || k.guests[static]
}

// dialled returns the keys to dial with.
func (k *keyring) dialled() [][32]byte {
	if k.open() || len(k.guests) == 0 {
		return k.psks
	}
	return append(slices.Clip(k.psks), [32]byte{})
}
