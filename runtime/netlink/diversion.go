package netlink

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/netns"
)

// Diversion sends a namespace's DNS queries to sockets of this process in that namespace. It needs no interface of weave's, and ends with the
// process. It keeps the namespace alive until Close. Only Do and Dial are safe for concurrent use.
type Diversion struct {
	ns      *netns.NS
	log     *slog.Logger
	sockets map[netip.Addr]netip.AddrPort // by name server
	undo    func() error
}

// OpenDiversion opens a target's namespace. It diverts nothing yet.
func (h *Host) OpenDiversion(t runtime.Target) (*Diversion, error) {
	s, err := h.enter(t)
	if err != nil {
		return nil, err
	}
	return &Diversion{ns: s.NS, log: h.log}, nil
}

// Do calls f on a thread in the namespace.
func (d *Diversion) Do(f func() error) error { return d.ns.Do(f) }

// Begin diverts the queries for each name server to the given socket.
func (d *Diversion) Begin(sockets map[netip.Addr]netip.AddrPort) (err error) {
	if d.undo, err = firewall.Divert(d.ns, sockets); err != nil {
		return err
	}
	d.sockets = sockets
	d.forget(false)
	return nil
}

// End undoes Begin.
func (d *Diversion) End() error {
	defer d.forget(true)
	return d.undo()
}

// forget deletes the tracked UDP flows to the name servers that are diverted, or those that are not. The kernel translates a flow at its first
// packet, and some resolvers keep their port for ever.
func (d *Diversion) forget(diverted bool) {
	if count, _ := d.ns.Sysctl("net/netfilter/nf_conntrack_count"); count == "0" { // a dump walks the table of all namespaces
		return
	}
	err := d.ns.DeleteFlows(unix.AF_INET, func(f netns.Flow) bool {
		socket, ok := d.sockets[f.To.Addr()]
		return ok && f.UDP && f.To.Port() == 53 && (f.Target == socket) == diverted
	})
	if err != nil {
		d.log.Debug("a container's open sockets may keep their name server", "in", d.ns.ID, "err", err)
	}
}

// Dial connects to a name server from within the namespace, past the diversion.
func (d *Diversion) Dial(ctx context.Context, network string, server netip.Addr) (c net.Conn, err error) {
	dialer := net.Dialer{Control: func(_, _ string, raw syscall.RawConn) (set error) {
		err := raw.Control(func(fd uintptr) { set = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_MARK, firewall.RelayMark) })
		return errors.Join(err, set)
	}}
	err = d.ns.Do(func() (err error) {
		c, err = dialer.DialContext(ctx, network, netip.AddrPortFrom(server, 53).String())
		return err
	})
	return c, err
}

// Close releases the namespace.
func (d *Diversion) Close() { d.ns.Close() }
