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
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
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

// forwarding returns the values of the sysctls. That of a missing IP version is "".
func (fw *Firewall) forwarding() (values [len(ipVersions)]string) {
	for i, v := range ipVersions {
		values[i], _ = fw.ns.Sysctl(v.key)
	}
	return values
}

// needs reports whether the desired state needs the forwarding of an IP version.
func (fw *Firewall) needs(v ipVersion) bool {
	return fw.exposing && (fw.gateway && v.all.Addr().Is6() ||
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

// ForwardIPv6 turns on IPv6 forwarding for an engine, which does not confine it. It does nothing on a kernel without IPv6.
func ForwardIPv6(ns *netns.NS) error {
	v := ipVersions[1]
	if value, err := ns.Sysctl(v.key); errors.Is(err, os.ErrNotExist) || value == "1" {
		return nil
	}
	return v.turnOn(ns, "1")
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
