package trace

import (
	"context"
	"encoding/binary"
	"os"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
)

// Listening returns the TCP ports on which the container of p accepts connections, or nil if it cannot be asked.
func Listening(ctx context.Context, all *ports.Ports, p ports.Port) map[uint16]bool {
	files, err := all.Sockets(ctx, p, runtime.SocketKind{Domain: unix.AF_NETLINK, Type: unix.SOCK_RAW, Protocol: unix.NETLINK_SOCK_DIAG})
	if err != nil {
		return nil
	}
	defer files[0].Close()
	open := map[uint16]bool{}
	if eachListener(files[0], unix.IPPROTO_TCP, func(port uint16, _ []byte, _ attributes) { open[port] = true }) != nil {
		return nil
	}
	return open
}

// eachListener calls each with the port and the struct inet_diag_msg of every socket that waits for TCP or UDP. See sock_diag(7).
func eachListener(f *os.File, protocol byte, each func(port uint16, header []byte, a attributes)) error {
	const requestLen, replyLen = 56, 72 // of struct inet_diag_req_v2 and struct inet_diag_msg
	state := unix.BPF_TCP_LISTEN
	if protocol == unix.IPPROTO_UDP {
		state = unix.BPF_TCP_CLOSE // not connected
	}
	for _, family := range []byte{unix.AF_INET, unix.AF_INET6} {
		request := make([]byte, requestLen)
		request[0], request[1] = family, protocol
		native.PutUint32(request[4:], 1<<state)
		err := query(f, unix.SOCK_DIAG_BY_FAMILY, unix.NLM_F_DUMP, request, replyLen, func(h []byte, a attributes) {
			each(binary.BigEndian.Uint16(h[4:]), h, a)
		})
		if err != nil {
			return err
		}
	}
	return nil
}
