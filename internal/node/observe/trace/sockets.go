package trace

import (
	"bytes"
	"context"
	"net/netip"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/observe/trace/diagnosis"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
)

const (
	queueTimeout = 1500 * time.Millisecond // for a program to take the probe from its socket
	queuePoll    = 20 * time.Millisecond
)

// socket is a TCP or UDP socket in a container.
type socket struct {
	local         netip.Addr
	port          uint16
	remote        netip.AddrPort
	device        int    // the index of the interface that it is bound to, or 0
	queued, limit uint32 // connections for a TCP listener, and otherwise bytes
	v6Only        bool
	owned         bool // a program has a descriptor for it
}

// eachSocket calls each for the sockets on a service's port, or on any if that is 0, whose state is in a bit set. See sock_diag(7).
func eachSocket(f *os.File, s diagnosis.Service, states uint32, each func(socket)) error {
	const (
		requestLen, replyLen = 56, 72 // of struct inet_diag_req_v2 and struct inet_diag_msg
		attributeV6Only      = 11     // INET_DIAG_SKV6ONLY
	)
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		addr := func(b []byte) netip.Addr {
			if family == unix.AF_INET {
				return netip.AddrFrom4([4]byte(b))
			}
			return netip.AddrFrom16([16]byte(b)).Unmap()
		}
		request := make([]byte, requestLen)
		request[0], request[1] = family, s.Protocol
		native.PutUint32(request[4:], states)
		err := query(f, unix.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP, request, replyLen, func(h []byte, a attributes) {
			if port := big.Uint16(h[4:]); port == s.Port || s.Port == 0 {
				each(socket{
					local: addr(h[8:]), port: port, remote: netip.AddrPortFrom(addr(h[24:]), big.Uint16(h[6:])), device: int(native.Uint32(h[40:])),
					queued: native.Uint32(h[56:]), limit: native.Uint32(h[60:]), owned: native.Uint32(h[68:]) != 0,
					v6Only: bytes.Equal(a[attributeV6Only], []byte{1}),
				})
			}
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// Listening returns the TCP ports on which the container of p accepts connections, or nil if it cannot be asked.
func Listening(ctx context.Context, all *ports.Ports, p ports.Port) map[uint16]bool {
	files, err := all.Sockets(ctx, p, runtime.SocketKind{Domain: unix.AF_NETLINK, Type: unix.SOCK_RAW, Protocol: unix.NETLINK_SOCK_DIAG})
	if err != nil {
		return nil
	}
	defer files[0].Close()
	open := map[uint16]bool{}
	if eachSocket(files[0], diagnosis.Service{Protocol: diagnosis.TCP}, 1<<unix.BPF_TCP_LISTEN, func(k socket) { open[k.port] = true }) != nil {
		return nil
	}
	return open
}

// unconnected is the set of states of a UDP socket that takes datagrams from any sender.
const unconnected = 1 << unix.BPF_TCP_CLOSE

// listListeners returns the sockets that wait on a service's port.
func listListeners(f *os.File, s diagnosis.Service, index int) (list []diagnosis.Listener, err error) {
	states := uint32(1 << unix.BPF_TCP_LISTEN)
	if s.Protocol == diagnosis.UDP {
		states = unconnected
	}
	err = eachSocket(f, s, states, func(k socket) {
		if len(list) < maxListed {
			list = append(list, diagnosis.Listener{
				Address: k.local, V6Only: k.v6Only, OtherDevice: k.device != 0 && k.device != index, Full: s.Protocol == diagnosis.TCP && k.queued > k.limit,
			})
		}
	})
	return list, err
}

// staysQueued reports whether the destination's program leaves the probe with its kernel, as a stopped or stuck one does.
func (e *end) staysQueued(ctx context.Context, answered bool) bool {
	if e.Service.Protocol == diagnosis.ICMP || e.Service.Protocol == diagnosis.UDP && answered {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, queueTimeout)
	defer cancel()
	var now uint32
	return !wait.Until(ctx, queuePoll, func() bool {
		before := now
		now = e.backlog()
		return now == 0 || now < before // a busy program may never empty its queue of datagrams
	})
}

// backlog returns the bytes that wait on the probe's UDP port, or 1 if its TCP connection is not accepted yet. It returns 0 if the sockets
// cannot be read.
func (e *end) backlog() (n uint32) {
	if e.Service.Protocol == diagnosis.UDP {
		_ = eachSocket(e.sockets, e.Service, unconnected, func(k socket) {
			if k.local == e.Own || k.local.IsUnspecified() {
				n += k.queued
			}
		})
		return n
	}
	_ = eachSocket(e.sockets, e.Service, 1<<unix.BPF_TCP_ESTABLISHED|1<<unix.BPF_TCP_CLOSE_WAIT, func(k socket) {
		if k.remote == netip.AddrPortFrom(e.Other, e.Mark) && !k.owned {
			n = 1
		}
	})
	return n
}
