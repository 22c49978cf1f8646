package link

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"weave.example/weave/peer/wire"
)

// ListenGroup binds n sockets to one port, and fails if the port is already in use. All datagrams from one sender arrive at the same
// socket, except that light ones (wire.LightBit) arrive at its Light. If the kernel cannot separate them, the sockets have no Light.
func ListenGroup(cfg Config, n int) ([]*Socket, error) {
	first, err := Listen(cfg)
	if err != nil {
		return nil, err
	}
	group := []*Socket{first}
	if err := onFD(first.raw, sharePort); err != nil {
		if n > 1 {
			return nil, errors.Join(listenError(cfg.Network, err), first.Close())
		}
		return group, nil
	}
	cfg.Bind, cfg.Reuse = first.bind, true
	for len(group) < n { // the order counts: see attachSelector
		s, err := Listen(cfg)
		if err != nil {
			return nil, errors.Join(err, closeAll(group))
		}
		group = append(group, s)
	}
	if err := openLight(cfg, group); err != nil {
		for _, s := range group {
			s.closeLight()
		}
		if cfg.Log != nil {
			cfg.Log.Info("cannot open a separate socket for heartbeats and other small datagrams; they may queue behind data", "network", cfg.Network, "err", err)
		}
		return group, nil
	}
	openOut(cfg, group)
	return group, nil
}

// openOut gives each socket send-only companions for its Senders. On a socket that is being polled, the kernel runs wake-ups for each
// datagram sent, which costs a stream a tenth of its throughput. The companions are bound last, so the selector never picks them. A socket
// without one sends by itself.
func openOut(cfg Config, group []*Socket) {
	cfg.RecvBuffer, cfg.Log = 0, nil
	for _, s := range group {
		s.out, _ = Listen(cfg)
	}
	cfg.fragment = true
	for _, s := range group {
		s.loose, _ = Listen(cfg)
	}
}

func closeAll(group []*Socket) error {
	var errs []error
	for _, s := range group {
		errs = append(errs, s.Close())
	}
	return errors.Join(errs...)
}

// openLight gives each socket its Light.
func openLight(cfg Config, group []*Socket) error {
	// Until the program is attached, a datagram may arrive at any socket.
	for _, s := range group {
		var err error
		if s.light, err = Listen(cfg); err != nil {
			return err
		}
		if err := onFD(s.light.raw, s.setDistinctTTL); err != nil {
			return fmt.Errorf("change the time to live: %w", err)
		}
	}
	if err := onFD(group[0].raw, func(fd int) error { return attachSelector(fd, len(group), group[0].v6) }); err != nil {
		return fmt.Errorf("attach the selector for light datagrams: %w", err)
	}
	return nil
}

// setDistinctTTL gives a socket's datagrams an unusual time to live. GRO joins only datagrams with the same TTL. A light datagram could otherwise
// be appended to a bulk run and arrive at the wrong socket.
func (s *Socket) setDistinctTTL(fd int) error {
	level, option := unix.IPPROTO_IP, unix.IP_TTL
	if s.v6 {
		level, option = unix.IPPROTO_IPV6, unix.IPV6_UNICAST_HOPS
	}
	usual, err := unix.GetsockoptInt(fd, level, option)
	if err != nil {
		return err
	}
	other := usual + 1
	if other > 255 {
		other = usual - 1
	}
	return unix.SetsockoptInt(fd, level, option, other)
}

// netOffset is the offset of the IP header for a BPF load (SKF_NET_OFF in linux/filter.h). Ordinary offsets start at the UDP payload.
const netOffset = 1<<32 - 0x100000

// attachSelector attaches the program that selects a socket of the group by its index in bind order. Indexes 0 to n-1 take bulk datagrams and n to
// 2n-1 light ones. A hash of the source picks among each n. fd is any socket of the group.
func attachSelector(fd, n int, v6 bool) error {
	const load, jump, alu = unix.BPF_LD | unix.BPF_ABS, unix.BPF_JMP | unix.BPF_K, unix.BPF_ALU
	address, port := uint32(12), uint32(20) // offsets of the source address's last four bytes and of the source port, without IP options
	if v6 {
		address, port = 20, 40
	}
	code := []unix.SockFilter{
		{Code: load | unix.BPF_B, K: 0},
		{Code: jump | unix.BPF_JEQ, K: wire.TypeData, Jf: 4},
		{Code: load | unix.BPF_B, K: wire.LightAt},
		{Code: jump | unix.BPF_JSET, K: wire.LightBit, Jf: 2},
		{Code: unix.BPF_LD | unix.BPF_IMM, K: uint32(n)},
		{Code: jump | unix.BPF_JA, K: 1},
		{Code: unix.BPF_LD | unix.BPF_IMM, K: 0},
		{Code: unix.BPF_ST, K: 0},
		{Code: load | unix.BPF_H, K: netOffset + port},
		{Code: unix.BPF_MISC | unix.BPF_TAX},
		{Code: load | unix.BPF_W, K: netOffset + address},
		{Code: alu | unix.BPF_XOR | unix.BPF_X},
		{Code: alu | unix.BPF_MUL | unix.BPF_K, K: 0x9e3779b1},
		{Code: alu | unix.BPF_RSH | unix.BPF_K, K: 16},
		{Code: alu | unix.BPF_MOD | unix.BPF_K, K: uint32(n)},
		{Code: unix.BPF_LDX | unix.BPF_MEM, K: 0},
		{Code: alu | unix.BPF_ADD | unix.BPF_X},
		{Code: unix.BPF_RET | unix.BPF_A},
	}
	return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_REUSEPORT_CBPF, &unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]})
}

// Light returns the companion that sends and receives light datagrams, or nil.
func (s *Socket) Light() *Socket { return s.light }

func (s *Socket) closeLight() {
	if s.light != nil {
		_ = s.light.Close()
		s.light = nil
	}
}
