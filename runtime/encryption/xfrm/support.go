package xfrm

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/encryption"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// probes are pairs of documentation addresses (RFC 5737, RFC 3849).
var probes = [2]encryption.IPsec{
	{Local: netip.MustParseAddr("192.0.2.1"), Peer: netip.MustParseAddr("192.0.2.2")},
	{Local: netip.MustParseAddr("2001:db8::1"), Peer: netip.MustParseAddr("2001:db8::2")},
}

// IPsecSupport finds out whether the kernel supports the policies and states that IPsec needs. It creates some in a temporary namespace,
// which also loads the modules. The reasons are messages for users.
func (k *Kernel) IPsecSupport() encryption.IPsecSupport {
	s, err := netns.New()
	if err != nil {
		reason := fmt.Sprintf("cannot try it: %v", err)
		return encryption.IPsecSupport{IPv4: reason, IPv6: reason}
	}
	defer s.Close()
	return encryption.IPsecSupport{
		IPv4: cmp.Or(probe(s, probes[0]), exempt(k.ns, "ipv4")),
		IPv6: cmp.Or(probe(s, probes[1]), exempt(k.ns, "ipv6")),
	}
}

// probe returns why ipsec cannot be set up in a namespace, or "" if it can.
func probe(s *netns.NS, ipsec encryption.IPsec) string {
	x, err := open(s, "rehearsal")
	if missing(err) {
		return "the kernel has no IPsec (CONFIG_XFRM_USER)"
	}
	if err != nil {
		return err.Error()
	}
	defer x.Close()
	ipsec.In, ipsec.Out = []encryption.ESPKey{{SPI: espReserved}}, &encryption.ESPKey{SPI: espReserved}
	for _, step := range encryption.PlanIPsec(1, []encryption.IPsec{ipsec}, encryption.IPsecSeen{}) {
		if err := x.step(step, 1); err != nil {
			return whyNot(step, err)
		}
	}
	return ""
}

// ProbeRules writes k's Table for a peer. k must be in a temporary namespace.
func ProbeRules(k *Kernel) error {
	return nft.Commit(k.ns, k.table(1, []netip.Addr{probes[0].Peer}))
}

// espReserved is the first usable SPI.
const espReserved = 256

// whyNot translates the error of a step into the feature that the kernel lacks.
func whyNot(step encryption.IPsecStep, err error) string {
	module := "esp4"
	if step.Peer.Is6() {
		module = "esp6"
	}
	switch {
	case step.Op != encryption.AddState:
	case errors.Is(err, unix.EPROTONOSUPPORT), errors.Is(err, unix.EAFNOSUPPORT):
		return fmt.Sprintf("the kernel has no ESP (module %s)", module)
	case errors.Is(err, unix.ENOSYS), errors.Is(err, unix.ENOENT):
		return fmt.Sprintf("the kernel has no AES-GCM for ESP (%s)", espCipher)
	}
	return fmt.Sprintf("the kernel refuses (%s): %v", step, err)
}

// exempt describes a sysctl that exempts an interface from IPsec, or returns "". It ignores the loopback, which is always exempt.
func exempt(s *netns.NS, family string) string {
	var found string
	err := s.Do(func() error {
		keys, _ := filepath.Glob("/proc/sys/net/" + family + "/conf/*/disable_*") // Glob fails only for a bad pattern
		for _, key := range keys {
			device, name := filepath.Base(filepath.Dir(key)), filepath.Base(key)
			if name != "disable_xfrm" && name != "disable_policy" || device == "lo" {
				continue
			}
			if value, err := os.ReadFile(key); err == nil && strings.TrimSpace(string(value)) != "0" {
				found = fmt.Sprintf("%s takes packets out of IPsec; write 0 to it", key)
			}
		}
		return nil
	})
	if err != nil {
		return err.Error()
	}
	return found
}
