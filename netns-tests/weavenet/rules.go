package weavenet

import (
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"strings"
	"syscall"
)

// ruleFunctions lets a script add chains and rules that do not exist yet. Rules must be spelt as iptables prints them.
const ruleFunctions = `set -e
have=$(iptables-save | tr -d '"')
chain() { iptables -w -t "$1" -N "$2" 2>/dev/null || :; }
rule() {
  table=$1 where=$2
  shift 2
  case $have in *"-A $*"*) ;; *) iptables -w -t "$table" "$where" "$@" ;; esac
}
`

// iptables runs lines that call ruleFunctions. It uses the host's programs, so that the image needs none.
func iptables(lines ...string) error {
	cmd := exec.Command("/bin/sh", "-c", ruleFunctions+strings.Join(lines, "\n"))
	cmd.Dir, cmd.Env = "/", []string{"PATH=/usr/sbin:/usr/bin:/sbin:/bin"}
	cmd.SysProcAttr = &syscall.SysProcAttr{Chroot: "/proc/1/root"}
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("iptables: %w: %s", err, out)
	}
	return nil
}

// addRules adds the chains and rules that every start ensures.
func (d *daemon) addRules() error {
	lines := []string{
		"chain mangle WEAVE-CANARY", "chain filter WEAVE-CANARY", "chain nat WEAVE-CANARY", "chain nat WEAVE",
		"rule nat -A POSTROUTING -j WEAVE",
		"rule filter -I FORWARD -o weave -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
		"rule filter -I FORWARD -i weave ! -o weave -j ACCEPT",
	}
	if !d.npc {
		lines = append(lines, "chain filter WEAVE-EXPOSE",
			"rule filter -I FORWARD -o weave -j WEAVE-EXPOSE", "rule filter -I FORWARD -i weave -o weave -j ACCEPT")
	}
	if dev := d.dockerBridge; dev != "" {
		to := fmt.Sprintf("rule filter -A INPUT -d %s/32 -i %s", addresses(host, must(host.LinkByName(dev)))[0].Addr(), dev)
		lines = append(lines,
			fmt.Sprintf("%s -p tcp -m tcp --dport %d -j DROP", to, d.port),
			fmt.Sprintf("%s -p udp -m udp --dport %d -j DROP", to, d.port),
			fmt.Sprintf("%s -p udp -m udp --dport %d -j DROP", to, d.port+1),
			"rule filter -A INPUT -i "+dev+" -p udp -m udp --dport 53 -j ACCEPT",
			"rule filter -A INPUT -i "+dev+" -p tcp -m tcp --dport 53 -j ACCEPT",
			"rule filter -I FORWARD -i "+dev+" -o weave -j DROP")
	}
	lines = append(lines, "rule filter -A INPUT -d 127.0.0.1/32 -p tcp -m tcp --dport 6784 -m addrtype ! --src-type LOCAL "+
		"-m conntrack ! --ctstate RELATED,ESTABLISHED -m comment --comment 'Block non-local access to Weave Net control port' -j DROP")
	for _, p := range addresses(host, must(host.LinkByName(bridgeName))) {
		lines = append(lines, d.exposeRules(p.Masked())...)
	}
	return iptables(lines...)
}

func (d *daemon) exposeRules(subnet netip.Prefix) []string {
	lines := []string{
		fmt.Sprintf("rule nat -A WEAVE -s %s -d %s -j RETURN", subnet, multicast),
		fmt.Sprintf("rule nat -A WEAVE ! -s %s -d %[1]s -j MASQUERADE", subnet),
		fmt.Sprintf("rule nat -A WEAVE -s %s ! -d %[1]s -j MASQUERADE", subnet),
	}
	if !d.npc {
		lines = append(lines, fmt.Sprintf("rule filter -A WEAVE-EXPOSE -d %s -j ACCEPT", subnet))
	}
	return lines
}

// expose gives the bridge an address, and lets the host route its subnet.
func (d *daemon) expose(p netip.Prefix) error {
	return errors.Join(addAddress(host, must(host.LinkByName(bridgeName)), p), iptables(d.exposeRules(p.Masked())...))
}
