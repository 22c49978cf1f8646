package lab

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
	"golang.zx2c4.com/wireguard/conn"
	"golang.zx2c4.com/wireguard/device"
	"golang.zx2c4.com/wireguard/ipc"
	"golang.zx2c4.com/wireguard/tun"
)

const (
	// uapiDir is where wireguard-go and wg meet. All namespaces of the lab share it.
	uapiDir = "/var/run/wireguard"
	// quickMark is wg-quick's mark for a tunnel's own datagrams, and the number of its table for default routes.
	quickMark = 51820
)

// tunnels numbers the interfaces, whose names must be unique in uapiDir.
var tunnels atomic.Int32

// Tunnel is wireguard-go in a process of its own.
type Tunnel struct {
	Dev  string // the interface
	ns   *NS
	proc *exec.Cmd
}

// StartTunnel runs wireguard-go in the namespace, and sets addresses, MTU and routes as wg-quick does. It leaves the resolver alone.
func (n *NS) StartTunnel(c WGConfig) (*Tunnel, error) {
	if c.PrivateKey == nil {
		return nil, errors.New("the configuration has no PrivateKey")
	}
	t := &Tunnel{Dev: fmt.Sprint("wg", tunnels.Add(1)), ns: n}
	t.proc = exec.Command("/proc/self/exe", t.Dev)
	t.proc.Env = append(withoutStage(os.Environ()), stageVar+"="+stageWireGuard)
	t.proc.Stderr = os.Stderr
	out, err := t.proc.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := n.Start(t.proc); err != nil {
		return nil, err
	}
	if _, err = bufio.NewReader(out).ReadString('\n'); err == nil {
		err = t.configure(c)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("wireguard-go in %s: %w", n.Name, err), t.Close())
	}
	return t, nil
}

// configure gives the device its peer last, so that the first handshake finds the routes in place.
func (t *Tunnel) configure(c WGConfig) error {
	for _, p := range c.Addresses {
		if err := t.ns.AddAddr(t.Dev, p.String()); err != nil {
			return fmt.Errorf("address %s: %w", p, err)
		}
	}
	if err := errors.Join(t.ns.SetLinkMTU(t.Dev, cmp.Or(int(c.MTU), device.DefaultMTU)), t.ns.Up(t.Dev)); err != nil {
		return err
	}
	for _, p := range c.AllowedIPs {
		if err := t.route(p); err != nil {
			return fmt.Errorf("route %s: %w", p, err)
		}
	}
	s, err := net.Dial("unix", t.socket())
	if err != nil {
		return err
	}
	defer s.Close()
	if _, err := io.WriteString(s, "set=1\n"+c.uapi(quickMark)+"\n"); err != nil {
		return err
	}
	if reply, err := bufio.NewReader(s).ReadString('\n'); reply != "errno=0\n" {
		return errors.Join(fmt.Errorf("the device answers its configuration with %q", reply), err)
	}
	return nil
}

// route leads p into the tunnel. A default route applies to all but the tunnel's own datagrams, after the more specific routes.
func (t *Tunnel) route(p netip.Prefix) error {
	return t.ns.WithLink(t.Dev, func(h *netlink.Handle, l netlink.Link) error {
		dst := &net.IPNet{IP: p.Masked().Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
		r := &netlink.Route{LinkIndex: l.Attrs().Index, Dst: dst, Scope: netlink.SCOPE_LINK}
		if p.Bits() > 0 {
			return h.RouteReplace(r)
		}
		r.Table = quickMark
		specific, unmarked := netlink.NewRule(), netlink.NewRule()
		specific.Priority, specific.Table, specific.SuppressPrefixlen = 32764, unix.RT_TABLE_MAIN, 0
		unmarked.Priority, unmarked.Table, unmarked.Mark, unmarked.Invert = 32765, quickMark, quickMark, true
		for _, rule := range []*netlink.Rule{specific, unmarked} {
			rule.Family = unix.AF_INET
			if p.Addr().Is6() {
				rule.Family = unix.AF_INET6
			}
			if err := h.RuleAdd(rule); err != nil && !errors.Is(err, unix.EEXIST) { // an earlier tunnel may have left it
				return err
			}
		}
		return h.RouteAdd(r)
	})
}

func (t *Tunnel) socket() string { return filepath.Join(uapiDir, t.Dev+".sock") }

// Close ends the process, and with it the interface and its routes. Further calls do nothing.
func (t *Tunnel) Close() error {
	if t == nil || t.proc.ProcessState != nil {
		return nil
	}
	_ = t.proc.Process.Kill()
	_ = t.proc.Wait()
	return os.RemoveAll(t.socket())
}

// QuickTools writes two programs that wg-quick may call into dir, which must come first in its PATH: wireguard-go, for a kernel without
// WireGuard, and a resolvconf that writes to dir/resolv.conf instead of changing the machine's resolver.
func QuickTools(dir string) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	script := func(name, text string) error {
		return WriteProgram(filepath.Join(dir, name), []byte("#!/bin/sh\n"+text+"\n"))
	}
	return errors.Join(
		script("wireguard-go", fmt.Sprintf(`{ %s=%s '%s' "$1" 2>/dev/null </dev/null & } | read ready`, stageVar, stageWireGuard, self)),
		script("resolvconf", `if [ "$1" = -a ]; then cat; fi >"${0%/*}/resolv.conf"`))
}

// wireGuardStage is the program wireguard-go for the interface that its argument names. It prints a line when it can be configured, and
// runs until the interface is deleted.
func wireGuardStage() int {
	if err := serveWireGuard(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, "lab: wireguard-go:", err)
		return 1
	}
	return 0
}

func serveWireGuard(name string) error {
	link, err := tun.CreateTUN(name, device.DefaultMTU)
	if err != nil {
		return err
	}
	dev := device.NewDevice(link, conn.NewDefaultBind(), device.NewLogger(device.LogLevelSilent, ""))
	file, err := ipc.UAPIOpen(name)
	if err != nil {
		return err
	}
	defer os.Remove(filepath.Join(uapiDir, name+".sock"))
	l, err := net.FileListener(file)
	if err != nil {
		return err
	}
	Serve(l, dev.IpcHandle)
	fmt.Println("ready")
	<-dev.Wait()
	return nil
}
