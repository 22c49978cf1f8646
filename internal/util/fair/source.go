package fair

import (
	"net"
	"net/netip"

	"weave.example/weave/internal/util/peercred"
)

// source is a user or an address. The zero value stands for all clients on loopback whose user is unknown.
type source struct {
	addr   netip.Addr
	isUser bool
	uid    uint32
}

func sourceOf(c net.Conn) source {
	remote, _ := c.RemoteAddr().(*net.TCPAddr)
	from := remote.AddrPort()
	if _, ofKernel := c.(*net.TCPConn); ofKernel {
		local, _ := c.LocalAddr().(*net.TCPAddr)
		if uid, ok := peercred.UserOf(from, local.AddrPort()); ok {
			return source{isUser: true, uid: uid}
		}
	}
	if from.Addr().IsLoopback() {
		return source{}
	}
	return source{addr: from.Addr().Unmap()}
}
