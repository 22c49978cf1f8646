package netlink

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/firewall"
	"weave.example/weave/runtime/netlink/netns"
)

// A shortcut is a connection inside a container's namespace in which one end has another container's address. Its packets carry a mark, and
// a routing rule keeps them in the namespace. Other packets to that address leave as usual:
//
//	ip rule  priority 6783 fwmark 0x57657363 lookup 0x57657363
//	ip route local default dev lo table 0x57657363
//
// The accepting end and any resets inherit the mark from the SYN (tcp_fwmark_accept and fwmark_reflect in
// Documentation/networking/ip-sysctl.rst).
const (
	ShortcutMark  = 0x57657363 // "Wesc"
	shortcutTable = ShortcutMark
)

// shortcutSysctls are the sysctls that shortcuts need. The first applies to TCP over both IP versions.
var shortcutSysctls = []string{"net/ipv4/tcp_fwmark_accept", "net/ipv4/fwmark_reflect", "net/ipv6/fwmark_reflect"}

// ErrNoShortcut reports that a namespace has its own rules, which a shortcut could bypass or disturb.
var ErrNoShortcut = errors.New("the container has rules of its own for packets")

// AllowShortcuts prepares the process's own namespace for shortcuts. It is idempotent.
func AllowShortcuts(id runtime.Identity) error {
	s, err := openNamespace("/proc/self/ns/net")
	if err != nil {
		return err
	}
	defer s.Close()
	if s.ID != id {
		return fmt.Errorf("%s has gone", id)
	}
	if err := s.checkNoRules(); err != nil {
		return err
	}
	lo, err := s.LinkByName("lo")
	if err != nil {
		return fmt.Errorf("find lo: %w", err)
	}
	if !netns.IsUp(lo.Attrs()) {
		return errors.New("the container's lo is down")
	}
	for _, key := range shortcutSysctls {
		if err := s.SetSysctl(key, "1"); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("set %s: %w", key, err)
		}
	}
	for _, family := range []int{vnl.FAMILY_V4, vnl.FAMILY_V6} {
		err := s.RouteReplace(shortcutRoute(family, lo))
		if err == nil {
			err = s.RuleAdd(shortcutRule(family))
		}
		if err != nil && !errors.Is(err, unix.EEXIST) && (family == vnl.FAMILY_V4 || !noIPv6(err)) {
			return fmt.Errorf("route marked packets to lo: %w", err)
		}
	}
	return nil
}

// checkNoRules returns ErrNoShortcut if another program has rules for the namespace's packets. A firewall may trust the loopback, and marks
// may already have a meaning.
func (s *namespace) checkNoRules() error {
	for _, family := range []int{vnl.FAMILY_V4, vnl.FAMILY_V6} {
		rules, err := s.RuleList(family)
		if err != nil && family == vnl.FAMILY_V4 {
			return fmt.Errorf("list rules: %w", err)
		}
		for _, r := range rules {
			if r.Mark != 0 && r.Table != shortcutTable {
				return fmt.Errorf("%w: %v", ErrNoShortcut, r)
			}
		}
	}
	foreign, err := firewall.ForeignRules(s.NS)
	if foreign != "" {
		return fmt.Errorf("%w: %s", ErrNoShortcut, foreign)
	}
	return err
}

// forgetShortcuts undoes AllowShortcuts. It does nothing unless the routing rule exists.
func (s *namespace) forgetShortcuts() error {
	rules, err := s.RuleList(vnl.FAMILY_V4)
	if err != nil || !slices.ContainsFunc(rules, func(r vnl.Rule) bool { return r.Table == shortcutTable }) {
		return err
	}
	lo, err := s.LinkByName("lo")
	if err != nil {
		return err
	}
	for _, key := range shortcutSysctls {
		if err := s.SetSysctl(key, "0"); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("set %s: %w", key, err)
		}
	}
	for _, family := range []int{vnl.FAMILY_V6, vnl.FAMILY_V4} {
		err = errors.Join(s.RuleDel(shortcutRule(family)), s.RouteDel(shortcutRoute(family, lo)))
	}
	return err
}

func shortcutRule(family int) *vnl.Rule {
	r := vnl.NewRule()
	r.Family, r.Priority, r.Mark, r.Table = family, rulePriority, ShortcutMark, shortcutTable
	return r
}

func shortcutRoute(family int, lo vnl.Link) *vnl.Route {
	return &vnl.Route{
		Family: family, LinkIndex: lo.Attrs().Index, Dst: netns.Everything(family == vnl.FAMILY_V6),
		Type: unix.RTN_LOCAL, Scope: vnl.SCOPE_HOST, Table: shortcutTable,
	}
}
