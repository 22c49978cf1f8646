package firewall

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/internal/util/thread"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// ownForwarding is the value with which weave turns on IP forwarding. The kernel forwards at any value but 0, and other programs write 1.
// The sysctl therefore says whether anything else needs forwarding, also after a crash or a flush of the rules. While nothing does,
// runtime.TransitRules confines it to weave's networks. Docker still finds a value other than 1, and sets its own policy DROP.
const ownForwarding = "6783"

// An ipVersion names the sysctl that forwards all addresses of one IP version.
type ipVersion struct {
	all netip.Prefix
	key string
}

var ipVersions = [...]ipVersion{
	{netip.MustParsePrefix("0.0.0.0/0"), "net/ipv4/ip_forward"},
	{netip.MustParsePrefix("::/0"), "net/ipv6/conf/all/forwarding"},
}

// versionsWith returns IPv4, and IPv6 if that is wanted.
func versionsWith(ipv6 bool) []ipVersion {
	if ipv6 {
		return ipVersions[:]
	}
	return ipVersions[:1]
}

func (v ipVersion) isOff(ns *netns.NS) bool {
	value, _ := ns.Sysctl(v.key) // the kernel may lack IPv6
	return value == "0"
}

// forwarding returns the values of the sysctls. That of a missing IP version is "".
func (fw *Firewall) forwarding() (values [len(ipVersions)]string) {
	for i, v := range ipVersions {
		values[i], _ = fw.ns.Sysctl(v.key)
	}
	return values
}

// needs reports whether the desired state needs the forwarding of an IP version.
func (fw *Firewall) needs(v ipVersion) bool {
	return fw.exposing && (fw.gateway && v.all.Addr().Is6() || slices.ContainsFunc(fw.outlets, v.all.Overlaps) ||
		slices.ContainsFunc(fw.exposed, func(e runtime.Exposure) bool { return v.all.Overlaps(e.Prefix) }) ||
		slices.ContainsFunc(fw.hostLinks, func(l runtime.HostLink) bool { return l.Forwards && slices.ContainsFunc(l.Addresses, v.all.Overlaps) }))
}

// confined returns the IP versions that the host forwards only for weave, or is about to.
func (fw *Firewall) confined() (list []netip.Prefix) {
	for i, value := range fw.forwarding() {
		if value == ownForwarding || value == "0" && fw.needs(ipVersions[i]) {
			list = append(list, ipVersions[i].all)
		}
	}
	return list
}

// confinesOthers reports whether the rules confine forwarding that is not weave's alone any more. The kernel does not always announce that.
func (fw *Firewall) confinesOthers() bool {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	return len(fw.confines) > 0 && !slices.Equal(fw.confines, fw.confined())
}

// FollowForwarding suspends the runtime.TransitRules of each IP version while another program claims its forwarding, and resumes them if
// that program restores the value. It stands in for a daemon that has ended, and so goes only by the kernel's state. It reports whether
// there are such rules.
func (fw *Firewall) FollowForwarding() (bool, error) {
	conn, err := nft.Open(fw.ns)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	chain := hooks[runtime.Transit].name
	rules, err := conn.Rules(fw.table(), chain)
	if len(rules) == 0 {
		return false, err
	}
	b := fw.table().Batch()
	for i, value := range fw.forwarding() {
		pass := runtime.ClaimedRule(ipVersions[i].all)
		at := slices.Index(fw.labels(rules), pass.Label)
		claimed := value != "" && value != "0" && value != ownForwarding
		switch {
		case claimed && at < 0:
			b.InsertRule(chain, 0, fw.comment(pass.Label), ruleExpr(pass, true))
		case !claimed && at >= 0:
			b.DelRule(chain, rules[at].Handle)
		}
	}
	return true, fw.commit(b)
}

// NamespaceFD returns the descriptor of the firewall's network namespace.
func (fw *Firewall) NamespaceFD() int { return fw.ns.FD() }

// startForwarding turns on the needed forwarding of the IP versions that the rules confine. It returns a warning for each failure.
func (fw *Firewall) startForwarding() (warnings []string) {
	const text = "cannot enable IP forwarding, so containers reach nothing beyond this host"
	for i, value := range fw.forwarding() {
		v := ipVersions[i]
		var err error
		if value == "0" && fw.needs(v) && slices.Contains(fw.confines, v.all) {
			fw.log.Info("the host now forwards packets for weave", "sysctl", v.key)
			err = v.turnOn(fw.ns, ownForwarding)
		}
		if err != nil {
			warnings = append(warnings, fmt.Sprintf("%s: %v", text, err))
		}
		failure.Note(fw.log, err, text, "sysctl", v.key) // RestoreForwarding tries again
	}
	return warnings
}

// ForwardOutlets turns on the forwarding that Podman's way out needs, after the rules that confine it. It fails if that stays off.
func (fw *Firewall) ForwardOutlets(ipv6 bool) error {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	for _, v := range versionsWith(ipv6) {
		fw.outlets = runtime.Add(fw.outlets, []netip.Prefix{v.all})
		if !v.isOff(fw.ns) {
			continue
		}
		fw.listLinks()
		if _, err := fw.assertRules(); v.isOff(fw.ns) { // the warnings are those of SetExposed
			return errors.Join(fmt.Errorf("cannot turn on IP forwarding for the container's way out: set %s=1", v.key), err)
		}
	}
	return nil
}

// RestoreForwarding turns the needed forwarding on again, and reports whether it did.
func (fw *Firewall) RestoreForwarding() (bool, error) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	was := fw.forwarding()
	for i, value := range was {
		if value == "0" && fw.needs(ipVersions[i]) {
			_, err := fw.assertRules() // the warnings are those of SetExposed
			return fw.forwarding() != was, err
		}
	}
	return false, nil
}

// stopForwarding turns off the forwarding that only weave has needed.
func (fw *Firewall) stopForwarding() {
	for i, value := range fw.forwarding() {
		if value != ownForwarding {
			continue
		}
		if err := fw.ns.SetSysctl(ipVersions[i].key, "0"); err != nil {
			fw.log.Warn("cannot turn off IP forwarding; the host routes between its networks", "err", err)
		}
	}
}

// Forward calls setUp with IP forwarding on in ns, which is the process's namespace. It sets 1 where no daemon has turned it on, as in a
// user's namespace. If scratch names a directory, the programs that setUp starts find the sysctls at 1 and cannot change them. An engine's
// tool would otherwise claim the forwarding of ForwardOutlets, and make the host a router between its other networks.
func Forward(ns *netns.NS, ipv6 bool, scratch string, setUp func() error) error {
	var paths []string
	for _, v := range versionsWith(ipv6) {
		paths = append(paths, "/proc/sys/"+v.key)
		if !v.isOff(ns) {
			continue
		}
		if err := v.turnOn(ns, "1"); err != nil {
			return fmt.Errorf("turn on IP forwarding: %w", err)
		}
	}
	if scratch == "" {
		return setUp()
	}
	one := filepath.Join(scratch, "weave-forwarding")
	if err := os.WriteFile(one, []byte("1\n"), 0o600); err != nil {
		return err
	}
	return thread.Run(func() error {
		if err := cover(paths, one); err != nil {
			return fmt.Errorf("protect the sysctls of IP forwarding: %w", err)
		}
		return setUp()
	})
}

// cover moves the calling thread into a mount namespace in which a file takes the place of paths.
func cover(paths []string, file string) error {
	if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
		return os.NewSyscallError("unshare", err)
	}
	err := unix.Mount("", "/proc", "", unix.MS_REC|unix.MS_SLAVE, "")
	for _, path := range paths {
		if err == nil {
			err = unix.Mount(file, path, "", unix.MS_BIND, "")
		}
	}
	return os.NewSyscallError("mount", err)
}

// turnOn sets the sysctl to a value other than 0.
func (v ipVersion) turnOn(ns *netns.NS, value string) (err error) {
	if v.all.Addr().Is6() {
		err = ns.Do(keepAcceptingRA)
	}
	if err = errors.Join(err, ns.SetSysctl(v.key, value)); err != nil {
		return fmt.Errorf("%w; set %s=1", err, v.key)
	}
	return nil
}

// keepAcceptingRA makes the interfaces that accept router advertisements keep doing so once the host forwards. Otherwise the host would
// lose its routes (accept_ra in Documentation/networking/ip-sysctl.rst).
func keepAcceptingRA() error {
	keys, _ := filepath.Glob("/proc/sys/net/ipv6/conf/*/accept_ra") // Glob fails only for a bad pattern
	for _, key := range keys {
		if value, err := os.ReadFile(key); err != nil || strings.TrimSpace(string(value)) != "1" || filepath.Base(filepath.Dir(key)) == "all" {
			continue
		}
		if err := os.WriteFile(key, []byte("2"), 0); err != nil && !errors.Is(err, unix.ENODEV) {
			return err
		}
	}
	return nil
}
