package manager

import (
	"log/slog"
	"maps"
	"math"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
	"weave.example/weave/runtime/encryption"
)

const (
	// encryptionLinger is how long after a peer has left the kernel path its encryption stays, without keys: what was on its way
	// through the kernel meanwhile is dropped and not sent in clear.
	linger = 2 * time.Second
	// encryptionRetry is how long a peer is not tried whose encryption could not be made.
	retryAfter = 30 * time.Second
	// encryptionGrace is how long the keys of a session that was retired open still. Two handshakes at once retire the one before
	// while the other end may not have either of the new ones.
	keyGrace = 10 * time.Second
)

// encryptionKernel makes IPsec policies; *netlink.Host is one.
type IPsecKernel interface {
	IPsec(port uint16, want []encryption.IPsec) (failed []netip.Addr, err error)
	IPsecPeers(port uint16) ([]netip.Addr, error)
	SourceTo(peer netip.Addr) (netip.Addr, error)
}

// Manager have VXLAN with the peers that must be encrypted go through the kernel's IPsec, with keys of their sessions, or to tunnel
// addresses through its WireGuard. It belongs to the session loop.
//
// Encryption is there before anything is sent to a peer or let in from it, and gone after that has ended. The keys of a
// handshake open at once, and before its answer leaves, so that the other end may seal with them as soon as it knows.
type Manager struct {
	kernel  IPsecKernel
	log     *slog.Logger
	support encryption.IPsecSupport
	port    uint16
	local   netip.Addr // what VXLAN is sent from; invalid: whatever leads to the peer
	Tunnels *Tunnels

	keys map[session.PublicKey][]sessionKeys // of all live sessions, oldest first
	on   map[netip.Addr]*encrypted
	done []encryption.IPsec // as the kernel was told last
}

// Peer describes a peer to the Manager.
type Peer struct {
	Key    session.PublicKey
	ESP    peer.Capability // CapESP4 and CapESP6, where both hosts have them
	Tunnel peer.TunnelKey  // public key of its WireGuard device; zero if it has none
}

// sessionKeys are what one keypair of a session gave.
type sessionKeys struct {
	pair    *session.Keypair
	retired time.Time // zero: not yet
	encryption.Generation
}

// encrypted is a peer's address that there is encryption for.
type encrypted struct {
	peer   session.PublicKey // zero: not known, as an earlier daemon left it
	local  netip.Addr
	left   time.Time // not on the path any more since; zero: it is
	broken bool      // the encryption could not be made
	failed time.Time // when it could not be made last
	why    string    // that
}

// New takes over the IPsec policies that an earlier daemon has left. Where it cannot be found out which these are, nothing
// is encrypted by the kernel.
func New(kernel IPsecKernel, support encryption.IPsecSupport, port uint16, local netip.Addr, log *slog.Logger) *Manager {
	s := &Manager{
		kernel: kernel, log: log, support: support, port: port, local: local,
		Tunnels: NoTunnels("there is no WireGuard"),
		keys:    map[session.PublicKey][]sessionKeys{}, on: map[netip.Addr]*encrypted{},
		done: []encryption.IPsec{{}}, // not known: what nobody wants is to be removed at first
	}
	left, err := kernel.IPsecPeers(port)
	if err != nil {
		log.Warn("the kernel cannot encrypt VXLAN", "err", err)
		s.support = encryption.IPsecSupport{IPv4: err.Error(), IPv6: err.Error()}
	}
	for _, a := range left {
		s.on[a] = &encrypted{local: s.sourceTo(a)}
		if s.support.For(a) != "" { // it is to end, and until VXLAN has there is nothing in clear
			s.on[a].left = time.Now()
		}
	}
	return s
}

// Capabilities are what of it others should know.
func (s *Manager) Capabilities() (c peer.Capability) {
	if s.support.IPv4 == "" {
		c |= peer.CapESP4
	}
	if s.support.IPv6 == "" {
		c |= peer.CapESP6
	}
	return c
}

// Place says from which of the addresses that a peer is reached at VXLAN is to come, encrypted, or else why from none.
func (s *Manager) Place(n Peer, direct []netip.Addr) (froms []netip.Addr, why string) {
	kind, all := chooseMethod(n.ESP, s.Tunnels.refuses(n.Tunnel) == "", direct)
	switch kind {
	case methodESP:
		for _, a := range all {
			if on := s.on[a]; on != nil && on.why != "" && time.Since(on.failed) < retryAfter {
				why = on.why // and no WireGuard instead: the other end would not know
			} else {
				froms = append(froms, a)
			}
		}
	case methodWireGuard:
		a := encryption.TunnelAddr(n.Tunnel)
		if why = s.Tunnels.trouble(a); why == "" {
			froms = []netip.Addr{a}
		}
	case methodNone:
		if len(direct) > 0 {
			why = "encrypted, and " + s.noESP(direct[0]) + "; " + s.Tunnels.refuses(n.Tunnel)
		}
	}
	return froms, why
}

// Lasts tells whether a peer may stay where it is: a tunnel ends with the device at its other end.
func (s *Manager) Lasts(n Peer, at netip.Addr) bool {
	return !encryption.IsTunnel(at) || !n.Tunnel.IsZero() && at == encryption.TunnelAddr(n.Tunnel)
}

// noESP is why VXLAN to an address cannot be in ESP.
func (s *Manager) noESP(a netip.Addr) string {
	if why := s.support.For(a); why != "" {
		return "here " + why
	}
	return "the other end's kernel has no IPsec for it"
}

// sealing is how VXLAN with a peer is encrypted.
type method uint8

const (
	methodNone method = iota
	methodESP
	methodWireGuard
)

// chooseSealing chooses by what both ends have, so that both choose the same: ESP, with those of the addresses at which the peer is
// reached that both have it for, else WireGuard.
func chooseMethod(esp peer.Capability, tunnel bool, direct []netip.Addr) (method, []netip.Addr) {
	var all []netip.Addr
	for _, a := range direct {
		one := peer.CapESP6
		if a.Is4() {
			one = peer.CapESP4
		}
		if esp&one != 0 {
			all = append(all, a)
		}
	}
	switch {
	case len(all) > 0:
		return methodESP, all
	case tunnel && len(direct) > 0:
		return methodWireGuard, direct
	}
	return methodNone, nil
}

// Kind names what encrypts VXLAN to an address; "": nothing.
func (s *Manager) Kind(a netip.Addr) string {
	switch {
	case !s.Has(a):
		return ""
	case encryption.IsTunnel(a):
		return "wireguard"
	}
	return "ipsec"
}

// Fit returns the largest container packet that the encrypted kernel path to an address carries unfragmented. mtu and v6 describe the
// underlay. It returns math.MaxInt if the address is not encrypted.
func (s *Manager) Fit(a netip.Addr, mtu int, v6 bool) int {
	switch {
	case !s.Has(a):
		return math.MaxInt
	case encryption.IsTunnel(a):
		return encryption.TunnelFit(mtu, v6)
	}
	return encryption.ESPFit(mtu, v6)
}

// Has tells whether there is encryption for an address that is on the path, or being tried.
func (s *Manager) Has(a netip.Addr) bool {
	on := s.on[a]
	return on != nil && on.left.IsZero() || s.Tunnels.has(a)
}

// Learn derives the keys of a new keypair.
func (s *Manager) Learn(pair *session.Keypair, now time.Time) {
	if s.Capabilities() == 0 && s.Tunnels.kernel == nil || pair.Suite() == session.SuiteClear {
		return
	}
	var secret [encryption.ESPSecretLen]byte
	defer clear(secret[:])
	k := sessionKeys{pair: pair, Generation: encryption.Generation{Since: now}}
	err := pair.Export(encryption.ESPLabel, secret[:])
	if err == nil {
		k.Out, k.In, err = encryption.DeriveESP(secret[:], pair.Initiator())
	}
	if err != nil {
		s.log.Warn("no keys for IPsec", "err", err)
		return
	}
	s.keys[pair.Peer()] = append(s.keys[pair.Peer()], k)
}

// Forget notes that a keypair was retired.
func (s *Manager) Forget(r session.Retire, now time.Time) {
	for i, k := range s.keys[r.Peer] {
		if k.pair.LocalIndex() == r.Index && k.retired.IsZero() {
			s.keys[r.Peer][i].retired = now
		}
	}
}

// prune drops the keys that were retired a while ago.
func (s *Manager) prune(now time.Time) {
	for peer, all := range s.keys {
		spent := func(k sessionKeys) bool { return !k.retired.IsZero() && now.Sub(k.retired) > keyGrace }
		if all = slices.DeleteFunc(all, spent); len(all) > 0 { // which also clears what is behind the end
			s.keys[peer] = all
		} else {
			delete(s.keys, peer)
		}
	}
}

// Claim notes whose an address is.
func (s *Manager) Claim(a netip.Addr, p Peer) {
	if on := s.on[a]; on != nil && on.left.IsZero() {
		on.peer = p.Key
	}
	s.Tunnels.claim(a, p)
}

// Raise sets up encryption for an address of a peer; nil: it is not known any more, and its keys are gone.
func (s *Manager) Raise(a netip.Addr, p *Peer) {
	on := &encrypted{local: s.sourceTo(a)}
	if old := s.on[a]; old != nil {
		on.failed, on.why = old.failed, old.why
	}
	s.on[a] = on
	if p != nil {
		on.peer = p.Key
	}
}

// Lower ends the encryption, after a moment.
func (s *Manager) Lower(a netip.Addr, now time.Time) {
	if on := s.on[a]; on != nil && on.left.IsZero() {
		on.left = now
	}
	s.Tunnels.lower(a)
}

// Keep removes all IPsec policies but those for some addresses.
func (s *Manager) Keep(list []netip.Addr, now time.Time) {
	for _, a := range slices.Concat(slices.Collect(maps.Keys(s.on)), slices.Collect(maps.Keys(s.Tunnels.on))) {
		if !slices.Contains(list, a) {
			s.Lower(a, now)
		}
	}
}

func (s *Manager) sourceTo(a netip.Addr) netip.Addr {
	if s.local.IsValid() {
		return s.local
	}
	local, err := s.kernel.SourceTo(a)
	if err != nil {
		s.log.Debug("no way to a peer", "at", a, "err", err)
	}
	return local
}

// Apply makes the kernel's IPsec policies what they are to be now, if that is another than before.
func (s *Manager) Apply(now time.Time) {
	s.prune(now)
	s.Tunnels.apply(func(k session.PublicKey) bool { return len(s.keys[k]) > 0 }, now)
	var want []encryption.IPsec
	for a, on := range s.on {
		switch gone := !on.left.IsZero() && now.Sub(on.left) > linger; {
		case gone && now.Sub(on.failed) > retryAfter:
			delete(s.on, a)
		case !gone && on.local.IsValid():
			want = append(want, s.encrypt(a, on, now))
		}
	}
	slices.SortFunc(want, func(a, b encryption.IPsec) int { return a.Peer.Compare(b.Peer) })
	if reflect.DeepEqual(want, s.done) {
		return
	}
	s.done = want
	failed, err := s.kernel.IPsec(s.port, want)
	if err != nil {
		s.log.Warn("VXLAN with some peers cannot be encrypted by the kernel", "peers", failed, "err", err)
	}
	for a, on := range s.on {
		if on.broken = slices.Contains(failed, a); on.broken {
			on.failed, on.why = now, "encrypted, and the kernel refuses: "+err.Error()
		}
	}
}

// encrypt is what one peer's is to be.
func (s *Manager) encrypt(a netip.Addr, on *encrypted, now time.Time) encryption.IPsec {
	w := encryption.IPsec{Local: on.local, Peer: a}
	if !on.left.IsZero() {
		return w
	}
	var all []encryption.Generation
	for _, k := range s.keys[on.peer] {
		k.Confirmed = k.pair.Confirmed()
		all = append(all, k.Generation)
	}
	w.Adopt = encryption.Adopting(all, now)
	return encryption.IPsecOf(w, all, now)
}

// Without takes out the addresses that have no encryption although they should.
func (s *Manager) Without(list []netip.Addr) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(list), func(a netip.Addr) bool {
		on := s.on[a]
		return on != nil && (on.broken || !on.local.IsValid()) || s.Tunnels.broken(a)
	})
}
