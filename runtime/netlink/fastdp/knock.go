package fastdp

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// An ARP packet for IPv4 in its Ethernet frame (RFC 826): offsets and operations.
const (
	arpOp, arpSender, arpTargetIP, arpLen = 20, 22, 38, 42
	arpRequest, arpReply                  = 1, 2
)

// Knock asks the kernel of the peer at an address for a sign of life, which it gives without its daemon. It sends the peer's bridge an ARP
// probe (RFC 5227) for each of hosts, the IPv4 addresses that the peer may have. Linux answers for those of all its interfaces, unless
// arp_ignore is set. No container sees the probes, and they change no neighbour table.
func (p *Path) Knock(at netip.Addr, bridge [6]byte, hosts []netip.Addr) error {
	t := p.of(at)
	if t == nil {
		return nil
	}
	errs := []error{p.Learn(bridge, at)}
	own := t.mac[:]
	for _, a := range hosts {
		errs = append(errs, t.send(slices.Concat(bridge[:], own, []byte{8, 6, 0, 1, 8, 0, 6, 4, 0, arpRequest}, own, make([]byte, 4+6), a.AsSlice())))
	}
	return errors.Join(errs...)
}

// Answers calls take with the bridge of each peer that has answered a Knock since the last call. It never blocks.
func (p *Path) Answers(take func(bridge [6]byte)) error {
	return receive(p.answers, p.buf, func(frame []byte) {
		if len(frame) >= arpLen && slices.ContainsFunc(p.tunnels[:], func(t *tunnel) bool {
			return t != nil && slices.Equal(frame[:6], t.mac[:])
		}) {
			take([6]byte(frame[arpSender:]))
		}
	})
}

// openAnswers opens the socket for Answers. It is on the bridge, which takes the frames for its ports' addresses.
func (p *Path) openAnswers() error {
	bridge, err := p.d.ns.LinkByName(p.d.bridge)
	if err == nil {
		err = p.d.ns.Do(func() (err error) {
			p.answers, err = packetSocket(bridge.Attrs().Index, unix.ETH_P_ARP, false)
			return err
		})
	}
	if err == nil {
		filter := []unix.SockFilter{ // replies to probes
			{Code: unix.BPF_LD | unix.BPF_H | unix.BPF_ABS, K: arpOp},
			{Code: unix.BPF_JMP | unix.BPF_JEQ, K: arpReply, Jf: 3},
			{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: arpTargetIP},
			{Code: unix.BPF_JMP | unix.BPF_JEQ, K: 0, Jf: 1},
			{Code: unix.BPF_RET, K: arpLen},
			{Code: unix.BPF_RET, K: 0},
		}
		err = unix.SetsockoptSockFprog(int(p.answers.Fd()), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
	}
	if err != nil {
		return fmt.Errorf("packet socket on %s: %w", p.d.bridge, err)
	}
	return nil
}
