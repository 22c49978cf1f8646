package migrate

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/stack"
)

const (
	// gatewayOffset is the distance of a gateway's port from Weave Net's. It lies between the ports that other daemons of a machine choose.
	gatewayOffset  = 5
	probeTimeout   = 2 * time.Second
	gatewayTimeout = 10 * time.Second // for a host that has moved to connect
	mirrorInterval = 250 * time.Millisecond
)

func (s snapshot) gatewayPort() int { return s.Router.Port + gatewayOffset }

// gatewayAt returns the address at which a host would listen as the gateway.
func (s snapshot) gatewayAt(h hostAt) string {
	return netip.AddrPortFrom(h.Addr, uint16(s.gatewayPort())).String()
}

// findGateway returns the host that listens as a gateway, or the zero value.
func (s snapshot) findGateway(ctx context.Context, hosts []hostAt) (hostAt, error) {
	found := make([]hostAt, len(hosts))
	var probes sync.WaitGroup
	for i, h := range hosts {
		probes.Go(func() {
			if conn, err := (&net.Dialer{Timeout: probeTimeout}).DialContext(ctx, "tcp", s.gatewayAt(h)); err == nil {
				found[i] = h
				conn.Close()
			}
		})
	}
	probes.Wait()
	switch found = slices.DeleteFunc(found, func(h hostAt) bool { return !h.known() }); len(found) {
	case 0:
		return hostAt{}, ctx.Err()
	case 1:
		return found[0], nil
	}
	return hostAt{}, fmt.Errorf("%s listen as gateways at port %d, and frames would circle between them: run 'weave migrate --back' on all but one",
		listHosts(found), s.gatewayPort())
}

// gossipDelay is slightly more than the time that Weave Net's peers take to report a lost connection.
const gossipDelay = 1150 * time.Millisecond

// holdConnections keeps the TCP connections of a process to an address open beyond its end. release closes them after gossipDelay.
//
// The gateway's router drops the frames of a host that has moved until it has forgotten that peer. It checks for forgotten peers a second
// after the others' reports, but at once when it loses a connection itself. Closing that one last thus saves almost a second. It needs
// pidfd_getfd(2), from Linux 5.6.
func holdConnections(pid int, to netip.Addr) (release func()) {
	var held []int
	if process, err := unix.PidfdOpen(pid, 0); err == nil {
		defer unix.Close(process)
		files, _ := os.ReadDir(fmt.Sprintf("/proc/%d/fd", pid))
		for i := 0; to.IsValid() && i < len(files); i++ {
			number, _ := strconv.Atoi(files[i].Name())
			if fd, err := unix.PidfdGetfd(process, number, 0); err == nil && streamPeer(fd) == to {
				held = append(held, fd)
			} else if err == nil {
				unix.Close(fd)
			}
		}
	}
	return func() {
		if len(held) > 0 {
			time.Sleep(gossipDelay)
		}
		for _, fd := range held {
			unix.Close(fd)
		}
	}
}

// streamPeer returns the remote address of a TCP connection, or the zero Addr for any other file.
func streamPeer(fd int) netip.Addr {
	if kind, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_TYPE); kind == unix.SOCK_STREAM {
		switch remote, _ := unix.Getpeername(fd); remote := remote.(type) {
		case *unix.SockaddrInet4:
			return netip.AddrFrom4(remote.Addr)
		case *unix.SockaddrInet6:
			return netip.AddrFrom16(remote.Addr).Unmap()
		}
	}
	return netip.Addr{}
}

// A gateway is the node.Guest of a weave that shares the bridge with Weave Net. The bridge forwards between their uplinks by itself.
type gateway struct {
	*journal
	fault atomic.Pointer[error] // of the last attempt to copy names
}

func (*gateway) AddNames(context.Context, node.Parts) error { return nil }

func (*gateway) AddInterfaces(_ context.Context, p node.Parts) error {
	if err := finishFrames(); err != nil {
		return err
	}
	all, err := findStations()
	if err != nil {
		return err
	}
	defer all.close()
	return all.fit(p.Cfg.MTU)
}

func (g *gateway) Run(ctx context.Context, p node.Parts) error {
	loops, ctx := errgroup.WithContext(ctx)
	loops.Go(func() error { return refuseLongPackets(ctx, p.Cfg.MTU, p.Mesh.View.Load().Self.Name[:]) })
	m := mirror{self: g.Snapshot.Router.Name, sides: [2]catalogue{g.Router, ownCatalogue{p.Names}}, held: map[string]hold{}}
	for pause := time.Duration(0); wait.Sleep(ctx, pause); {
		var err error
		began := time.Now()
		if p.Names != nil && p.Names.Known() { // after a restart, the copies stay until the other hosts have listed their names
			err = m.sync(ctx, began)
		} else {
			_, err = g.Router.report(ctx)
		}
		g.fault.Store(&err)
		pause = max(mirrorInterval, 2*time.Since(began)) // the report of a large network is long
	}
	return loops.Wait()
}

func (g *gateway) Describe(d *api.Description) {
	if err := g.fault.Load(); err != nil && *err != nil {
		d.AddProblems(api.ProblemLink, fmt.Sprintf("this host is the gateway to Weave Net: %v; see 'docker logs weave'", *err))
	}
}

// refuseLongPackets answers the packets from Weave Net that exceed weave's MTU with an ICMP error, until ctx ends. Without fastdp its
// containers have an MTU of 65535, and the bridge would silently drop the segments of their open connections.
func refuseLongPackets(ctx context.Context, mtu int, bridge net.HardwareAddr) error {
	link, err := vnl.LinkByName(oldUplink)
	if err != nil || link.Attrs().MTU <= mtu {
		return err
	}
	frame := make([]byte, stack.HeaderLen+mtu)
	socket, err := captureLonger(link.Attrs().Index, len(frame))
	if err != nil {
		return fmt.Errorf("watch %s: %w", oldUplink, err)
	}
	defer socket.Close()
	defer context.AfterFunc(ctx, func() { socket.Close() })()
	for {
		if _, err := socket.Read(frame); ctx.Err() != nil {
			return nil
		} else if err != nil {
			return fmt.Errorf("watch %s: %w", oldUplink, err)
		}
		if stack.Frame(frame).EtherType() == stack.EtherTypeIPv4 {
			const flags, dontFragment = 6, 0x40
			stack.Frame(frame).Payload()[flags] |= dontFragment // a bridge does not fragment, so every sender needs the error
		}
		if reply, ok := stack.TooBig(frame, mtu); ok {
			copy(reply[len(bridge):], bridge) // Weave Net must not learn that the packet's destination is here
			_, _ = socket.Write(reply)        // the sender repeats its packet
		}
	}
}

// captureLonger returns a packet socket that gets the first limit bytes of the longer frames that an interface receives.
func captureLonger(index, limit int) (*os.File, error) {
	fd, err := unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	const packetType = 0xfffff004 // SKF_AD_OFF + SKF_AD_PKTTYPE
	filter := []unix.SockFilter{
		{Code: unix.BPF_LD | unix.BPF_ABS, K: packetType},
		{Code: unix.BPF_JMP | unix.BPF_JEQ, K: unix.PACKET_OUTGOING, Jt: 3},
		{Code: unix.BPF_LD | unix.BPF_LEN},
		{Code: unix.BPF_JMP | unix.BPF_JGT, K: uint32(limit), Jf: 1},
		{Code: unix.BPF_RET, K: uint32(limit)},
		{Code: unix.BPF_RET},
	}
	err = unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: uint16(len(filter)), Filter: &filter[0]})
	if err == nil {
		err = unix.Bind(fd, &unix.SockaddrLinklayer{Ifindex: index, Protocol: binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL})})
	}
	if err != nil {
		unix.Close(fd)
		return nil, err
	}
	return os.NewFile(uintptr(fd), oldUplink), nil
}
