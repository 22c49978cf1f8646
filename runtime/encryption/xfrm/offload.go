package xfrm

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"

	"github.com/cilium/ebpf/features"
	vnl "github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime/encryption"
	"weave.example/weave/runtime/netlink/netns"
)

// OffloadESP makes k load the kernel's segmentation offload for ESP before it adds the first state of an IP version. A super-frame then
// passes routing and the packet filter in one piece. The module, esp4_offload or esp6_offload, serves all states that the host adds later.
//
// It also decrypts before the packet filter runs, which then sees neither ESP nor the outer addresses of a tunnel. That would change the
// meaning of the host's rules for its other IPsec. The module is therefore not loaded if another program has a policy.
func (k *Kernel) OffloadESP() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.offloads = true
	k.unloaded = [2]bool{true, true}
}

// errOtherIPsec reports a policy of another program.
var errOtherIPsec = errors.New("another program uses IPsec, and the offload would take its packets past the firewall's rules for ESP")

const textBypass = "ESP's offload takes another program's IPsec packets past the firewall's rules for ESP and for a tunnel's outer addresses"

// noteBypass reports a program that has begun to use IPsec after the module was loaded. A module that is in use cannot be unloaded.
func (k *Kernel) noteBypass(x conn) {
	var remedy error
	if k.offloads && slices.ContainsFunc([]string{"esp4_offload", "esp6_offload"}, isLoaded) && errors.Is(x.alone(), errOtherIPsec) {
		remedy = errors.New("run 'weave stop; weave launch --resume --no-esp-offload', and reboot")
	}
	failure.Note(k.log, remedy, textBypass)
}

func isLoaded(module string) bool {
	_, err := os.Stat("/sys/module/" + module)
	return err == nil
}

// offload loads the modules that the peers need, once. Without them ESP is only slower.
func (k *Kernel) offload(x conn, peers []netip.Addr) {
	for _, a := range peers {
		i := 0
		if a.Is6() {
			i = 1
		}
		if !k.unloaded[i] {
			continue
		}
		k.unloaded[i] = false
		err := x.alone()
		if err == nil {
			err = loadOffload(probes[i])
		}
		if err != nil {
			k.log.Info("cannot load ESP's segmentation offload; streams through IPsec are slower", "why", err)
		}
	}
}

// alone returns an error unless all policies that need a state belong to weave.
func (x conn) alone() error {
	policies, err := netns.Retry(func() ([]vnl.XfrmPolicy, error) { return x.XfrmPolicyList(vnl.FAMILY_ALL) })
	if err != nil {
		return fmt.Errorf("list policies: %w", err)
	}
	foreign := func(t vnl.XfrmPolicyTmpl) bool { return uint32(t.Reqid)&^0xffffff != reqidPrefix }
	for _, p := range policies {
		if slices.ContainsFunc(p.Tmpls, foreign) {
			return errOtherIPsec
		}
	}
	return nil
}

// loadOffload adds a state that asks for a device's offload, in a temporary namespace. The kernel then loads the module by itself, so the
// process needs no right to load modules. The device is the loopback, which leaves all work to software.
func loadOffload(probe encryption.IPsec) error {
	version, err := features.LinuxVersionCode() // uname hides the last number on Debian and Ubuntu
	if err != nil {
		return fmt.Errorf("find the kernel's version: %w", err)
	}
	if !offloadsVXLAN(version>>16, version>>8&0xff, version&0xff) {
		return errors.New("it needs Linux 6.1.149, 6.6.103, 6.12.43 or 6.17")
	}
	s, err := netns.New()
	if err != nil {
		return err
	}
	defer s.Close()
	info := nl.XfrmUsersaInfo{Family: uint16(nl.GetIPFamily(probe.Peer.AsSlice())), Lft: unlimited}
	info.Id = nl.XfrmId{Proto: unix.IPPROTO_ESP, Spi: nl.Swap32(espReserved)}
	info.Id.Daddr.FromIP(probe.Peer.AsSlice())
	info.Saddr.FromIP(probe.Local.AsSlice())
	cipher := nl.XfrmAlgoAEAD{AlgKeyLen: 8 * encryption.ESPKeyLen, AlgICVLen: espTag, AlgKey: make([]byte, encryption.ESPKeyLen)}
	copy(cipher.AlgName[:], espCipher)
	const loopback = 1
	device := append(nl.Uint32Attr(loopback), 0, 0, 0, 0) // struct xfrm_user_offload, without flags
	return request(s, nl.XFRM_MSG_NEWSA, &info, nl.NewRtAttr(nl.XFRMA_ALG_AEAD, cipher.Serialize()), nl.NewRtAttr(nl.XFRMA_OFFLOAD_DEV, device))
}

// offloadsVXLAN reports whether a version of Linux segments VXLAN in ESP correctly. Earlier ones leave the UDP checksum to the network
// card, which sees only ciphertext (net/ipv4/udp_offload.c, need_ipsec). The receiver then drops every super-frame, while heartbeats pass.
// A probe cannot decide this, because it would have to load the module for the whole host.
func offloadsVXLAN(major, minor, patch uint32) bool {
	if major != 6 {
		return major > 6
	}
	first, longterm := map[uint32]uint32{1: 149, 6: 103, 12: 43}[minor]
	return minor >= 17 || longterm && patch >= first
}
