package check

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/sandbox"
)

// kernel checks the features that root needs or uses, or that a user can create namespaces. Both need /dev/net/tun.
func kernel(_ context.Context, asked Options) []Finding {
	if !asked.Root {
		return append(userNamespaces(), tunDevice()...)
	}
	s, err := netlink.NewScratch()
	if err != nil {
		return append(problem("kernel", fmt.Sprintf("no network namespaces: %v. In a container, give it the rights (--privileged)", err)), tunDevice()...)
	}
	defer s.Close()
	found := devices(s)
	if found[0].Level == Problem { // all other features build on bridges and veth pairs
		return append(found, tunDevice()...)
	}
	return slices.Concat(found, lacks(s, features...), tunDevice(), kernelPath(s))
}

// userNamespaces checks that a user can create namespaces, as a rootless engine does.
func userNamespaces() []Finding {
	const topic = "user namespaces"
	if err := sandbox.CheckNamespaces(); err != nil {
		return problem(topic, oneLine(err))
	}
	return fine(topic, "unprivileged users can create them")
}

// oneLine joins the lines of an error, because scripts expect one line per finding.
func oneLine(err error) string {
	return strings.NewReplacer(":\n  ", ": ", "\n", " ; ").Replace(err.Error())
}

// tunDevice checks that /dev/net/tun can be opened.
func tunDevice() []Finding {
	const topic = "TUN"
	if err := sandbox.CheckTun(); err != nil {
		return problem(topic, oneLine(err))
	}
	return fine(topic, "/dev/net/tun can be opened")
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
