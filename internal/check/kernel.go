package check

import (
	"context"
	"fmt"
	goruntime "runtime"
	"strings"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/sandbox"
)

// kernel checks that root can create the needed interface types, or that a user can create namespaces.
func kernel(_ context.Context, asked Options) []Finding {
	const topic = "kernel"
	if !asked.Root {
		return userNamespaces()
	}
	missing, err := missingDevices()
	switch {
	case err != nil:
		return problem(topic, fmt.Sprintf("no network namespaces: %v. In a container, give it the rights (--privileged)", err))
	case len(missing) == 0:
		return append(fine(topic, "bridges, veth pairs and VXLAN work"), queues()...)
	}
	text := fmt.Sprintf("cannot create interfaces of type %s: modprobe %[1]s, or install the package with all modules", strings.Join(missing, " "))
	if len(missing) == 1 && missing[0] == "vxlan" {
		return warning(topic, text+". Until then traffic goes through user space")
	}
	return problem(topic, text)
}

// missingDevices returns the interface types that cannot be created. It tries them in a temporary network namespace.
func missingDevices() (missing []string, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		goruntime.LockOSThread() // never unlocked, so the thread and its namespace end with the goroutine
		if err = unix.Unshare(unix.CLONE_NEWNET); err != nil {
			return
		}
		attrs := func(name string) vnl.LinkAttrs {
			a := vnl.NewLinkAttrs()
			a.Name = name
			return a
		}
		for _, link := range []vnl.Link{
			&vnl.Bridge{LinkAttrs: attrs("b")}, &vnl.Veth{LinkAttrs: attrs("v"), PeerName: "w"},
			&vnl.Vxlan{LinkAttrs: attrs("x"), FlowBased: true, Port: 6784},
		} {
			if vnl.LinkAdd(link) != nil {
				missing = append(missing, link.Type())
			}
		}
	}()
	<-done
	return missing, err
}

// queues checks that weave can get a container's DNS queries. It has no finding if so.
func queues() []Finding {
	if err := netlink.CheckIntercept(); err != nil {
		return warning("kernel", fmt.Sprintf("%v. Until that is fixed, create containers with the options that 'weave dns-args' prints", err))
	}
	return nil
}

// userNamespaces checks that a user can create namespaces, as a rootless engine does.
func userNamespaces() []Finding {
	const topic = "user namespaces"
	if err := sandbox.CheckNamespaces(); err != nil {
		return problem(topic, oneLine(err))
	}
	return fine(topic, "unprivileged users can create them")
}

// oneLine joins the lines of an explanation from package sandbox, because scripts expect one line per finding.
func oneLine(err error) string {
	return strings.NewReplacer(":\n  ", ": ", "\n", " ; ").Replace(err.Error())
}

// tunnels checks /dev/net/tun and, for root, whether IPsec or WireGuard can encrypt the kernel path.
func tunnels(_ context.Context, asked Options) []Finding {
	const topic, device = "TUN", "/dev/net/tun"
	if err := sandbox.CheckTun(); err != nil {
		return problem(topic, oneLine(err))
	}
	found := fine(topic, device+" can be opened")
	if !asked.Root {
		return found
	}
	h, err := netlink.Open(netlink.Config{}, nil)
	if err != nil {
		return append(found, Finding{Problem, "kernel path", err.Error()})
	}
	defer h.Close()
	ipsec, wireguard := h.IPsecSupport().IPv4, h.WireGuardSupport()
	if ipsec != "" && wireguard != "" {
		return append(found, Finding{Warning, "kernel path", "encrypted traffic goes through user space: " + ipsec + "; " + wireguard +
			". Load one of them for more speed"})
	}
	with := "IPsec"
	if ipsec != "" {
		with = "WireGuard"
	}
	return append(found, Finding{Fine, "kernel path", with + " encrypts it"})
}

// clock checks that the system clock is synchronised. Peers refuse handshakes from a host whose clock was set back.
func clock(context.Context, Options) []Finding {
	const topic = "clock"
	var t unix.Timex
	state, err := unix.Adjtimex(&t)
	switch {
	case err != nil:
		return warning(topic, fmt.Sprintf("cannot read its state: %v", err))
	case t.Time.Sec < 1767225600: // 2026-01-01: older than this program
		return problem(topic, "it is wrong: set it (timedatectl set-ntp true). Other hosts refuse a host whose clock goes back")
	case state == timeError || t.Status&unix.STA_UNSYNC != 0:
		return warning(topic, "it is not synchronised: run 'timedatectl set-ntp true'. Other hosts refuse a host whose clock goes back")
	}
	return fine(topic, "it is synchronised")
}

// timeError is adjtimex(2)'s TIME_ERROR.
const timeError = 5
