package xfrm

import (
	"errors"
	"fmt"
	"hash/fnv"
	"log/slog"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/google/nftables/expr"
	vnl "github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime/encryption"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

const (
	// espCipher is AES-GCM with the last four bytes of the key as salt. Its tag has espTag bits.
	espCipher = "rfc4106(gcm(aes))"
	espTag    = 128
	// espWindow is the replay window. It is large because a busy receiver reorders packets across its queues.
	espWindow = 2048
	// espLifetime expires the keys of a daemon that does not come back. It is long enough for an upgrade.
	espLifetime = 5 * time.Minute
	// espPackets is the packet limit of a key, the same as for AES-GCM in package session.
	espPackets = 1 << 32
	// ipsecPriority ranks the daemon's policies before those of other programs.
	ipsecPriority = 1
	// reqidPrefix is the first byte of weave's reqids. The rest is a hash of the bridge's name.
	reqidPrefix = 0x77 << 24
)

// Kernel is the IPsec configuration of one daemon in its network namespace.
type Kernel struct {
	ns     *netns.NS
	bridge string // identifies the daemon
	log    *slog.Logger

	mu       sync.Mutex // serializes changes and guards the fields below
	port     uint16
	peers    []netip.Addr // sorted addresses in the nftables table; nil until it is first written
	offloads bool         // OffloadESP was called
	loaded   [2]bool      // the offload for IPv4 and for IPv6
}

// New returns the Kernel of the daemon that owns a bridge. It changes nothing.
func New(ns *netns.NS, bridge string, log *slog.Logger) *Kernel {
	return &Kernel{ns: ns, bridge: bridge, log: log}
}

// conn is a netlink socket for the policies and states with one reqid.
type conn struct {
	*vnl.Handle
	ns    *netns.NS
	reqid int
}

// open opens the socket in a namespace. The caller must close it.
func open(s *netns.NS, bridge string) (conn, error) {
	x := conn{ns: s, reqid: reqidOf(bridge)}
	err := s.Do(func() (err error) {
		x.Handle, err = vnl.NewHandle(unix.NETLINK_XFRM)
		return err
	})
	if err == nil {
		err = x.SetSocketTimeout(netns.SocketTimeout)
	}
	if err != nil {
		return conn{}, fmt.Errorf("open xfrm: %w", err)
	}
	return x, nil
}

// reqidOf returns the reqid that marks the states and policies of the daemon that owns a bridge.
func reqidOf(bridge string) int {
	h := fnv.New32a()
	_, _ = h.Write([]byte(bridge))
	return int(reqidPrefix | h.Sum32()&0xffffff)
}

// IPsec makes the daemon's policies and states for the VXLAN packets of a port exactly those in want, in the order of encryption.PlanIPsec.
// The caller must stop the traffic to a peer before it leaves the peer out.
//
// If a step for a peer fails, that peer's remaining steps are skipped, so that none of its packets pass. Such peers are returned with the
// error.
func (k *Kernel) IPsec(port uint16, want []encryption.IPsec) (failed []netip.Addr, err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	var errs []error
	var valid []encryption.IPsec
	for _, s := range want {
		if err := s.Valid(); err != nil {
			failed, errs = append(failed, s.Peer), append(errs, err)
		} else {
			valid = append(valid, s)
		}
	}
	more, err := k.apply(port, valid)
	return append(failed, more...), errors.Join(append(errs, err)...)
}

// apply is IPsec for valid peers. The table lists a peer for as long as it may have a policy.
func (k *Kernel) apply(port uint16, want []encryption.IPsec) (failed []netip.Addr, err error) {
	var peers []netip.Addr
	for _, s := range want {
		peers = append(peers, s.Peer)
	}
	x, err := open(k.ns, k.bridge)
	if len(want) == 0 && missing(err) {
		return nil, nil // a kernel without IPsec has nothing to remove
	}
	if err != nil {
		return peers, fmt.Errorf("IPsec: %w", err)
	}
	defer x.Close()
	seen, err := x.seen()
	if err != nil {
		return peers, fmt.Errorf("IPsec: %w", err)
	}
	all := slices.Clone(peers)
	for _, p := range seen.Policies {
		if !p.Peer.IsUnspecified() {
			all = append(all, p.Peer)
		}
	}
	k.guardIPsec(port, all)
	k.offload(x, peers)
	failed, err = x.perform(encryption.PlanIPsec(port, want, seen), port)
	k.guardIPsec(port, append(peers, failed...))
	return failed, err
}

// RemoveIPsecKeys removes the daemon's states. Its policies stay, so that no packet passes in either direction.
func (k *Kernel) RemoveIPsecKeys() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	x, err := open(k.ns, k.bridge)
	if missing(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer x.Close()
	seen, err := x.seen()
	for _, s := range seen.States {
		err = errors.Join(err, x.step(encryption.IPsecStep{Op: encryption.RemoveState, State: s}, 0))
	}
	return err
}

// RemoveIPsec removes all of the daemon's policies and states, and the table.
func (k *Kernel) RemoveIPsec() {
	if _, err := k.IPsec(0, nil); err != nil {
		k.log.Warn("cannot remove IPsec states; they may be left behind", "err", err)
	}
}

// IPsecPeers lists the peers that have the daemon's policies in both directions, for example from an earlier daemon.
func (k *Kernel) IPsecPeers(port uint16) ([]netip.Addr, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	x, err := open(k.ns, k.bridge)
	if missing(err) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer x.Close()
	seen, err := x.seen()
	if err != nil {
		return nil, fmt.Errorf("find IPsec peers: %w", err)
	}
	var out []netip.Addr
	for _, p := range seen.Policies {
		if p.Port == port && p.Direction == encryption.Outward &&
			slices.Contains(seen.Policies, encryption.IPsecPolicy{Peer: p.Peer, Port: port, Direction: encryption.Inward}) {
			out = append(out, p.Peer)
		}
	}
	return out, nil
}

func (x conn) perform(steps []encryption.IPsecStep, port uint16) (failed []netip.Addr, err error) {
	var all []error
	for _, s := range steps {
		if slices.Contains(failed, s.Peer) {
			continue
		}
		if err := x.step(s, port); err != nil {
			all = append(all, fmt.Errorf("IPsec: %s: %w", s, err))
			if s.Peer.IsValid() {
				failed = append(failed, s.Peer)
			}
		}
	}
	return failed, errors.Join(all...)
}

func (x conn) step(s encryption.IPsecStep, port uint16) error {
	var err error
	switch s.Op {
	case encryption.AddPolicy:
		return x.addPolicy(x.policy(s.Policy))
	case encryption.AddState:
		return x.addState(s, port)
	case encryption.RemoveState:
		err = x.XfrmStateDel(x.state(s.State))
	case encryption.RemovePolicy:
		err = x.XfrmPolicyDel(x.policy(s.Policy))
	}
	if errors.Is(err, unix.ESRCH) || errors.Is(err, unix.ENOENT) {
		return nil // already gone
	}
	return err
}

// policy returns a policy that requires one of the daemon's states. It names no local address. A packet from an unexpected source address
// then finds no state, and is dropped instead of being sent in clear text.
func (x conn) policy(p encryption.IPsecPolicy) *vnl.XfrmPolicy {
	all := netns.Everything(p.Peer.Is6())
	out := &vnl.XfrmPolicy{
		Src: all, Dst: netns.IPNet(netns.Single(p.Peer)), Dir: vnl.XFRM_DIR_OUT,
		Proto: unix.IPPROTO_UDP, DstPort: int(p.Port), Priority: ipsecPriority, Action: vnl.XFRM_POLICY_ALLOW,
		Tmpls: []vnl.XfrmPolicyTmpl{{Src: all.IP, Dst: all.IP, Proto: vnl.XFRM_PROTO_ESP, Mode: vnl.XFRM_MODE_TRANSPORT, Reqid: x.reqid}},
	}
	if p.Peer.IsUnspecified() {
		out.Dst = all
	}
	switch p.Direction {
	case encryption.Inward:
		out.Dir, out.Src, out.Dst = vnl.XFRM_DIR_IN, out.Dst, out.Src
	case encryption.Backward: // the template only marks its owner
		out.Action, out.SrcPort, out.DstPort = vnl.XFRM_POLICY_BLOCK, out.DstPort, 0
		out.Priority++ // a VXLAN device may choose this source port too
	}
	return out
}

// policyICMP is XFRM_POLICY_ICMP (include/uapi/linux/xfrm.h). A policy with this flag also judges an ICMP error, as if it were a reply to
// the packet that it quotes (RFC 4301, section 6.2).
const policyICMP = 2

// addPolicy adds a result of policy. One that blocks gets the flag policyICMP, which the library cannot set.
func (x conn) addPolicy(p *vnl.XfrmPolicy) error {
	if p.Action != vnl.XFRM_POLICY_BLOCK {
		return x.XfrmPolicyAdd(p)
	}
	family := uint16(nl.GetIPFamily(p.Dst.IP))
	bits, _ := p.Dst.Mask.Size()
	info := nl.XfrmUserpolicyInfo{
		Dir: uint8(p.Dir), Priority: uint32(p.Priority), Action: uint8(p.Action), Flags: policyICMP,
		Sel: nl.XfrmSelector{Family: family, PrefixlenD: uint8(bits), Proto: uint8(p.Proto), Sport: nl.Swap16(uint16(p.SrcPort)), SportMask: 0xffff},
		Lft: unlimited,
	}
	info.Sel.Daddr.FromIP(p.Dst.IP)
	template := nl.XfrmUserTmpl{Family: family, XfrmId: nl.XfrmId{Proto: unix.IPPROTO_ESP}, Reqid: uint32(x.reqid)}
	return request(x.ns, nl.XFRM_MSG_NEWPOLICY, &info, nl.NewRtAttr(nl.XFRMA_TMPL, template.Serialize()))
}

// unlimited is the lifetime of a policy or state that does not expire.
var unlimited = nl.XfrmLifetimeCfg{SoftByteLimit: nl.XFRM_INF, HardByteLimit: nl.XFRM_INF, SoftPacketLimit: nl.XFRM_INF, HardPacketLimit: nl.XFRM_INF}

// request sends a message that the library cannot build.
func request(ns *netns.NS, kind int, parts ...nl.NetlinkRequestData) error {
	req := nl.NewNetlinkRequest(kind, unix.NLM_F_ACK)
	req.Data = parts
	return ns.Do(func() error {
		_, err := req.Execute(unix.NETLINK_XFRM, 0)
		return err
	})
}

func (x conn) state(s encryption.IPsecState) *vnl.XfrmState {
	return &vnl.XfrmState{
		Src: s.From.AsSlice(), Dst: s.To.AsSlice(), Spi: int(s.SPI), Reqid: x.reqid,
		Proto: vnl.XFRM_PROTO_ESP, Mode: vnl.XFRM_MODE_TRANSPORT,
	}
}

// addState adds a state that is restricted to VXLAN. Otherwise the holder of the key could send any packet through it.
func (x conn) addState(s encryption.IPsecStep, port uint16) error {
	state := x.state(s.State)
	state.Aead = &vnl.XfrmStateAlgo{Name: espCipher, Key: s.Key[:], ICVLen: espTag}
	state.ESN, state.ReplayWindow = true, espWindow
	state.Limits = vnl.XfrmStateLimits{TimeHard: uint64(espLifetime / time.Second), PacketHard: espPackets}
	state.Selector = &vnl.XfrmPolicy{
		Src: netns.IPNet(netns.Single(s.State.From)), Dst: netns.IPNet(netns.Single(s.State.To)),
		Proto: unix.IPPROTO_UDP, DstPort: int(port),
	}
	return x.XfrmStateAdd(state)
}

// seen lists the states with the daemon's reqid, and the policies that require such states.
func (x conn) seen() (encryption.IPsecSeen, error) {
	var seen encryption.IPsecSeen
	for _, family := range []int{vnl.FAMILY_V4, vnl.FAMILY_V6} {
		policies, err := netns.Retry(func() ([]vnl.XfrmPolicy, error) { return x.XfrmPolicyList(family) })
		if err != nil {
			return seen, fmt.Errorf("list policies: %w", err)
		}
		for _, p := range policies {
			if ours, ok := x.ours(p); ok {
				seen.Policies = append(seen.Policies, ours)
			}
		}
		states, err := netns.Retry(func() ([]vnl.XfrmState, error) { return x.XfrmStateList(family) })
		if err != nil {
			return seen, fmt.Errorf("list states: %w", err)
		}
		for _, s := range states {
			from, okFrom := netip.AddrFromSlice(s.Src)
			to, okTo := netip.AddrFromSlice(s.Dst)
			if okFrom && okTo && uint32(s.Reqid) == uint32(x.reqid) {
				seen.States = append(seen.States, encryption.IPsecState{From: from.Unmap(), To: to.Unmap(), SPI: uint32(s.Spi)})
			}
		}
	}
	return seen, nil
}

func (x conn) ours(p vnl.XfrmPolicy) (encryption.IPsecPolicy, bool) {
	if len(p.Tmpls) != 1 || uint32(p.Tmpls[0].Reqid) != uint32(x.reqid) {
		return encryption.IPsecPolicy{}, false
	}
	peer, port, direction := p.Dst, p.DstPort, encryption.Outward
	switch {
	case p.Dir == vnl.XFRM_DIR_IN:
		peer, direction = p.Src, encryption.Inward
	case p.Action == vnl.XFRM_POLICY_BLOCK:
		port, direction = p.SrcPort, encryption.Backward
	}
	address, ok := netns.Prefix(peer)
	return encryption.IPsecPolicy{Peer: address.Addr(), Port: uint16(port), Direction: direction}, ok
}

// SourceTo returns the source address of the route to a peer.
func (k *Kernel) SourceTo(peer netip.Addr) (netip.Addr, error) {
	routes, err := k.ns.RouteGet(peer.AsSlice())
	if err != nil {
		return netip.Addr{}, fmt.Errorf("find the route to %v: %w", peer, err)
	}
	for _, r := range routes {
		if a, ok := netip.AddrFromSlice(r.Src); ok {
			return a.Unmap(), nil
		}
	}
	return netip.Addr{}, fmt.Errorf("the route to %v has no source address", peer)
}

// missing reports whether err means that the kernel has no IPsec or denies access to it.
func missing(err error) bool {
	return errors.Is(err, unix.EPROTONOSUPPORT) || errors.Is(err, unix.EAFNOSUPPORT)
}

// Table returns the nftables table that backs up the IPsec policies. If another program flushes the policies or exempts an interface from
// IPsec, the table still drops clear text:
//
//	table inet weave-esp {
//		set peers4 { type ipv4_addr; elements = { the peers with IPsec policies } }
//		set peers6 { type ipv6_addr; ... }
//		chain input  { type filter hook input priority raw;  udp dport 6784 ip saddr @peers4 meta ipsec missing counter drop; ... }
//		chain output { type filter hook output priority raw; udp dport 6784 ip daddr @peers4 rt ipsec missing counter drop; ... }
//	}
func Table(bridge string) nft.Table { return nft.Table{Family: nft.FamilyInet, Name: bridge + "-esp"} }

// NFT_META_SECPATH and NFT_RT_XFRM (include/uapi/linux/netfilter/nf_tables.h).
const metaSecpath, rtXfrm = 25, 4

const textUnguarded = "cannot write the rules that drop unencrypted VXLAN; only the IPsec policies protect it"

// guardIPsec makes the table list exactly these peers. After a failure, RepairIPsecRules tries again.
func (k *Kernel) guardIPsec(port uint16, peers []netip.Addr) {
	peers = slices.Compact(slices.SortedFunc(slices.Values(peers), netip.Addr.Compare))
	if k.peers != nil && k.port == port && slices.Equal(k.peers, peers) {
		return
	}
	err := nft.Commit(k.ns, k.table(port, peers))
	if len(peers) == 0 {
		err = nil // RepairIPsecRules removes what is left
	}
	failure.Note(k.log, err, textUnguarded)
	k.port, k.peers = port, append([]netip.Addr{}, peers...) // never nil
}

// RepairIPsecRules rewrites the table if another program has changed it, and removes it if there are no peers.
func (k *Kernel) RepairIPsecRules() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.peers == nil { // the table of an earlier daemon stays
		return nil
	}
	if len(k.peers) == 0 {
		return nft.Remove(k.ns, Table(k.bridge))
	}
	b := k.table(k.port, k.peers)
	intact, err := nft.Intact(k.ns, b)
	if err != nil {
		return err
	}
	if !intact {
		if err := nft.Commit(k.ns, b); err != nil {
			return err
		}
		k.log.Info("restored the rules that drop unencrypted VXLAN")
	}
	failure.Note(k.log, nil, textUnguarded)
	return nil
}

// table returns the batch that replaces the table atomically. Without peers it removes the table.
func (k *Kernel) table(port uint16, peers []netip.Addr) *nft.Batch {
	b := Table(k.bridge).Batch()
	b.DropTable()
	if len(peers) == 0 {
		return b
	}
	b.AddTable()
	b.AddAddrSets("peers", peers)
	chain := func(name string, hook uint32, loadProtected nft.Expr) {
		b.AddBaseChain(name, nft.Hook{Num: hook, Priority: nft.PriorityRaw})
		for _, ip := range nft.IPs {
			peer := nft.Seq(ip.UDPPeer(port, hook == nft.Input), nft.InSet("peers"+ip.Suffix, nft.R0))
			b.Rule(name, peer, loadProtected, nft.Is(nft.R0, 0), nft.Count(), nft.Drop())
		}
	}
	chain("input", nft.Input, nft.Meta(metaSecpath, nft.R0))
	chain("output", nft.Output, nft.Expr{&expr.Rt{Key: rtXfrm, Register: nft.R0}})
	return b
}
