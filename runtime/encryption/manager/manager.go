package manager

import (
	"cmp"
	"log/slog"
	"maps"
	"math"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/peer"
	"weave.example/weave/peer/session"
	"weave.example/weave/runtime/encryption"
)

const (
	// linger is how long the policies stay, without keys, after a peer has left the kernel path. Packets that are still in the kernel are
	// then dropped instead of being sent in clear text.
	linger = 2 * time.Second
	// retryAfter is the delay before a peer is tried again after its encryption could not be set up.
	retryAfter = 30 * time.Second
	// repeatAfter is the delay before a change that the kernel has refused is repeated.
	repeatAfter = 5 * time.Second
	// confirmWithin is how long the other end has to show that it has new keys. After that, others are asked for.
	confirmWithin = 5 * time.Second
	// keyGrace is how long the keys of a retired keypair are still accepted. Two simultaneous handshakes retire the previous keypair while
	// the other end may have neither of the new ones.
	keyGrace = 10 * time.Second
	// keyLife is the age from which keys are not passed to the kernel any more, even if a stall has delayed their retirement. They then end
	// before the kernel expires them.
	keyLife = 4 * time.Minute
)

// IPsecKernel changes IPsec policies and states. *xfrm.Kernel implements it.
type IPsecKernel interface {
	IPsec(port uint16, want []encryption.IPsec) (failed []netip.Addr, err error)
	IPsecPeers(port uint16) ([]netip.Addr, error)
	SourceTo(peer netip.Addr) (netip.Addr, error)
}

// Manager encrypts VXLAN with the kernel's IPsec, using keys from the peers' sessions. It leaves tunnel addresses to Tunnels.
//
// The keys of a handshake are installed inbound before the handshake's reply is sent, so that the other end may use them at once.
type Manager struct {
	kernel  IPsecKernel
	log     *slog.Logger
	support encryption.IPsecSupport
	port    uint16
	local   netip.Addr // source address of VXLAN; if invalid, that of the route to the peer
	Tunnels *Tunnels
	// Exclusive is set if no peer may use a clear path beside the encrypted ones. See encryption.IPsec.
	Exclusive bool

	keys map[session.PublicKey][]sessionKeys // of all live sessions, oldest first
	on   map[netip.Addr]*encrypted
	done []encryption.IPsec // last state passed to the kernel, without Used
	refusal
}

// Peer describes a peer to the Manager.
type Peer struct {
	Key    session.PublicKey
	ESP    peer.Capability // CapESP4 and CapESP6, where both hosts have them
	Tunnel peer.TunnelKey  // public key of its WireGuard device; zero if it has none
}

// sessionKeys are the ESP keys derived from one keypair.
type sessionKeys struct {
	pair    *session.Keypair
	retired time.Time // zero while the keypair is live
	encryption.Generation

	owner   *encrypted // the Raise that got the keys, or nil; no other may use them
	in, out bool       // the key was passed to the kernel
}

// encrypted is the state of a peer's address that is protected by IPsec.
type encrypted struct {
	peer  session.PublicKey // zero for an adopted address whose peer is not known yet
	local netip.Addr
	left  time.Time // when it left the kernel path; zero while it is on it
	ran   time.Time // see Hold
	attempt
}

// New returns a Manager that adopts the IPsec policies of an earlier daemon. If they cannot be listed, IPsec is disabled.
func New(kernel IPsecKernel, support encryption.IPsecSupport, port uint16, local netip.Addr, log *slog.Logger) *Manager {
	s := &Manager{
		kernel: kernel, log: log, support: support, port: port, local: local,
		Tunnels: NoTunnels("there is no WireGuard"),
		keys:    map[session.PublicKey][]sessionKeys{}, on: map[netip.Addr]*encrypted{},
		done: []encryption.IPsec{{}}, // differs from every real state, so that the first Apply cleans up
	}
	left, err := kernel.IPsecPeers(port)
	if err != nil {
		if s.Capabilities() != 0 {
			failure.Note(log, err, "cannot list the IPsec policies; the kernel path does without IPsec until weave restarts")
		}
		s.support = encryption.IPsecSupport{IPv4: err.Error(), IPv6: err.Error()}
	}
	for _, a := range left {
		s.on[a] = &encrypted{local: s.sourceTo(a)}
		if s.support.For(a) != "" { // IPsec is disabled now, but the policy must stay until VXLAN has stopped
			s.on[a].left = time.Now()
		}
	}
	return s
}

// Capabilities returns the IPsec capabilities to announce to peers.
func (s *Manager) Capabilities() (c peer.Capability) {
	if s.support.IPv4 == "" {
		c |= peer.CapESP4
	}
	if s.support.IPv6 == "" {
		c |= peer.CapESP6
	}
	return c
}

// Place returns the addresses that encrypted VXLAN with a peer can use: some of its direct addresses, or its tunnel address. why is the
// reason if an address is unusable.
func (s *Manager) Place(n Peer, direct []netip.Addr) (froms []netip.Addr, why string) {
	kind, all := chooseMethod(n.ESP, s.Tunnels.refuses(n.Tunnel) == "", direct)
	switch kind {
	case methodESP:
		for _, a := range all {
			if on := s.on[a]; on != nil && on.trouble() != "" {
				why = on.why // no fallback to WireGuard: the other end would not know of it
			} else {
				froms = append(froms, a)
			}
		}
	case methodWireGuard:
		a := encryption.TunnelAddr(n.Tunnel)
		if on := s.Tunnels.on[a]; on != nil && on.trouble() != "" {
			return nil, on.why
		}
		froms = []netip.Addr{a}
	case methodNone:
		if len(direct) > 0 {
			why = "encrypted, and " + s.noESP(direct[0]) + "; " + s.Tunnels.refuses(n.Tunnel)
		}
	}
	return froms, why
}

// Lasts reports whether a peer's address on the kernel path is still valid. A tunnel address changes with the peer's device.
func (s *Manager) Lasts(n Peer, at netip.Addr) bool {
	return !encryption.IsTunnel(at) || !n.Tunnel.IsZero() && at == encryption.TunnelAddr(n.Tunnel)
}

// noESP returns why VXLAN to an address cannot use ESP.
func (s *Manager) noESP(a netip.Addr) string {
	if why := s.support.For(a); why != "" {
		return "here " + why
	}
	return "the other end's kernel has no IPsec for it"
}

// method is a way to encrypt VXLAN.
type method uint8

const (
	methodNone method = iota
	methodESP
	methodWireGuard
)

// chooseMethod chooses from what both ends support, so that both choose the same. It prefers ESP, with the direct addresses of the IP
// versions in esp, and falls back to WireGuard.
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

// Kind returns "ipsec" or "wireguard" for an encrypted address, and otherwise "".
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

// Has reports whether an address is encrypted and has not been lowered.
func (s *Manager) Has(a netip.Addr) bool {
	on, tunnel := s.on[a], s.Tunnels.on[a]
	return on != nil && on.left.IsZero() || tunnel != nil && !tunnel.left
}

// Learn derives the keys of a new keypair.
func (s *Manager) Learn(pair *session.Keypair, now time.Time) {
	if s.Capabilities() == 0 && s.Tunnels.kernel == nil || pair.Suite() == session.SuiteClear {
		return
	}
	var secret [encryption.ESPSecretLen]byte
	defer clear(secret[:])
	k := sessionKeys{pair: pair, Since: now}
	err := pair.Export(encryption.ESPLabel, secret[:])
	if err == nil {
		k.Out, k.In, err = encryption.DeriveESP(secret[:], pair.Initiator())
	}
	if err != nil {
		s.log.Warn("cannot derive IPsec keys", "err", err)
		return
	}
	s.keys[pair.Peer()] = append(s.keys[pair.Peer()], k)
}

// Forget records that a keypair has been retired.
func (s *Manager) Forget(r session.Retire, now time.Time) {
	for i, k := range s.keys[r.Peer] {
		if k.pair.LocalIndex() == r.Index && k.retired.IsZero() {
			s.keys[r.Peer][i].retired = now
		}
	}
}

// prune drops the keys that were retired more than keyGrace ago, or are too old.
func (s *Manager) prune(now time.Time) {
	for peer, all := range s.keys {
		spent := func(k sessionKeys) bool {
			return !k.retired.IsZero() && now.Sub(k.retired) > keyGrace || now.Sub(k.Since) > keyLife
		}
		if all = slices.DeleteFunc(all, spent); len(all) > 0 { // DeleteFunc also zeroes the deleted keys
			s.keys[peer] = all
		} else {
			delete(s.keys, peer)
		}
	}
}

// Claim records which peer an address belongs to.
func (s *Manager) Claim(a netip.Addr, p Peer) {
	if on := s.on[a]; on != nil && on.left.IsZero() {
		on.peer = p.Key
	}
	s.Tunnels.claim(a, p)
}

// Hold keeps the encryption of an address working while the peer's daemon does not. ran is the latest time at which that daemon is known
// to have run: IPsec states that its kernel may still use are left to expire. welcome is set if the peer has one of this host's passwords:
// its tunnel then stays without a session.
func (s *Manager) Hold(a netip.Addr, ran time.Time, welcome bool, now time.Time) {
	if on := s.on[a]; on != nil {
		on.ran = ran
	}
	if tunnel := s.Tunnels.on[a]; tunnel != nil && welcome {
		tunnel.keyed = now
	}
}

// Keyless reports whether an address waits for a handshake with its peer, because it has no keys that it may use.
func (s *Manager) Keyless(a netip.Addr, now time.Time) bool {
	on := s.on[a]
	if on == nil || !on.left.IsZero() {
		return false
	}
	return !slices.ContainsFunc(s.keys[on.peer], func(k sessionKeys) bool {
		return (k.owner == nil || k.owner == on) && (k.pair.Confirmed() || now.Sub(k.Since) < confirmWithin)
	})
}

// Underlay returns the address to which the packets for an address of the kernel path go. They differ for a tunnel.
func (s *Manager) Underlay(a netip.Addr) netip.Addr {
	if tunnel := s.Tunnels.on[a]; tunnel != nil {
		return tunnel.want.Endpoint.Addr()
	}
	return a
}

// Raise sets up IPsec for an address of a peer, with keys that no earlier Raise has had. p is nil if the peer and its keys are gone.
func (s *Manager) Raise(a netip.Addr, p *Peer) {
	on := &encrypted{local: s.sourceTo(a)}
	if old := s.on[a]; old != nil {
		on.attempt = old.again()
	}
	s.on[a] = on
	if p != nil {
		on.peer = p.Key
	}
}

// Lower ends the encryption for an address. IPsec policies stay for linger; a tunnel is removed at the next Apply.
func (s *Manager) Lower(a netip.Addr, now time.Time) {
	if on := s.on[a]; on != nil && on.left.IsZero() {
		on.left = now
	}
	if tunnel := s.Tunnels.on[a]; tunnel != nil {
		tunnel.left = true
	}
}

// Keep lowers all addresses that are not in list.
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
		s.log.Debug("no route to a peer", "at", a, "err", err)
	}
	return local
}

// Apply passes the desired state to the kernel if it has changed.
func (s *Manager) Apply(now time.Time) {
	s.prune(now)
	s.Tunnels.apply(func(k session.PublicKey) bool { return len(s.keys[k]) > 0 }, now)
	var want []encryption.IPsec
	for a, on := range s.on {
		switch gone := !on.left.IsZero() && now.Sub(on.left) > linger; {
		case gone && on.over(now):
			delete(s.on, a)
		case !gone && on.local.IsValid():
			want = append(want, s.encrypt(a, on, now))
		}
	}
	slices.SortFunc(want, func(a, b encryption.IPsec) int { return a.Peer.Compare(b.Peer) })
	if s.due(now) || !reflect.DeepEqual(want, s.done) {
		s.pass(want, now)
	}
	owed := false
	for _, on := range s.on {
		owed = owed || on.owed
	}
	s.end(s.log, textIPsec, owed)
}

const textIPsec = "the kernel refuses a change of IPsec; frames to some peers may go through user space"

// pass gives the kernel the desired state.
func (s *Manager) pass(want []encryption.IPsec, now time.Time) {
	s.done = slices.Clone(want)
	keyed := map[netip.Addr]bool{}
	for i, w := range want {
		want[i].Used = s.spend(w)
		keyed[w.Peer] = w.Out != nil
	}
	failed, err := s.kernel.IPsec(s.port, want)
	for a, on := range s.on {
		on.record(slices.Contains(failed, a), keyed[a], err, now)
	}
	if err != nil && len(want) == 0 && s.Capabilities() == 0 { // nobody has asked for IPsec
		s.log.Info("cannot look for IPsec states of an earlier daemon", "err", err)
		err = nil
	}
	s.result(s.log, textIPsec, err, now)
}

// spend records that the keys of w are passed to the kernel, and returns the SPIs of those that were passed before. A change that fails
// counts too, because the kernel may have made a part of it.
func (s *Manager) spend(w encryption.IPsec) (used []uint32) {
	keys := s.keys[s.on[w.Peer].peer]
	for i := range keys {
		k := &keys[i]
		if k.in {
			used = append(used, k.In.SPI)
		}
		if k.out {
			used = append(used, k.Out.SPI)
		}
		k.in = k.in || slices.Contains(w.In, k.In)
		k.out = k.out || w.Out != nil && *w.Out == k.Out
	}
	return used
}

// encrypt returns the desired IPsec state for one address, which becomes the owner of its peer's new keys.
func (s *Manager) encrypt(a netip.Addr, on *encrypted, now time.Time) encryption.IPsec {
	w := encryption.IPsec{Local: on.local, Peer: a, Exclusive: s.Exclusive}
	if !on.left.IsZero() {
		return w
	}
	var all []encryption.Generation
	keys := s.keys[on.peer]
	for i := range keys {
		k := &keys[i]
		k.owner = cmp.Or(k.owner, on)
		if k.owner != on {
			continue
		}
		// A key that is confirmed late must not displace a newer one, which could never be installed again.
		overtaken := !k.out && slices.ContainsFunc(keys[i+1:], func(newer sessionKeys) bool { return newer.out && newer.owner == on })
		k.Confirmed = k.pair.Confirmed() && !overtaken
		all = append(all, k.Generation)
	}
	w.Adopt = encryption.Adopting(all, on.ran)
	return encryption.IPsecOf(w, all, now)
}

// Without returns list without the addresses whose encryption could not be set up.
func (s *Manager) Without(list []netip.Addr) []netip.Addr {
	return slices.DeleteFunc(slices.Clone(list), func(a netip.Addr) bool {
		on, tunnel := s.on[a], s.Tunnels.on[a]
		return on != nil && (on.broken || !on.local.IsValid()) || tunnel != nil && tunnel.broken
	})
}
