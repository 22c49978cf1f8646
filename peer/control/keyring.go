package control

import "slices"

// A keyring holds the pre-shared keys for control connections. The zero key stands for no password.
type keyring struct {
	psks    [][32]byte        // in the order in which they are tried when dialling
	guests  map[[32]byte]bool // static keys of peers that may connect without the password
	invited [][32]byte
}

// SetPSKs replaces the pre-shared keys. Incoming connections may use any of them; outgoing ones try them in order. An empty list, or one
// that contains the zero key, admits all peers without a password. Otherwise only the peers whose static keys are in guests may connect
// without one. Existing connections stay open.
func (t *Transport) SetPSKs(psks [][32]byte, guests map[[32]byte]bool) {
	if len(psks) == 0 {
		psks = [][32]byte{{}}
	}
	t.change(func(k *keyring) { k.psks, k.guests = slices.Clone(psks), guests })
}

// SetInvitations replaces the keys of the open invitations.
func (t *Transport) SetInvitations(psks [][32]byte) {
	t.change(func(k *keyring) { k.invited = slices.Clone(psks) })
}

func (t *Transport) change(how func(*keyring)) {
	t.mu.Lock()
	defer t.mu.Unlock()
	next := keyring{}
	if had := t.ring.Load(); had != nil {
		next = *had
	}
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
	switch {
	case err != nil: // the handshake reports it
	case p.invited && len(k.invited) > 0:
		ours.password, ours.invited = false, true
		return k.invited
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
