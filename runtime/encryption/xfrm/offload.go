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
// It also decrypts before the packet filter runs, which then sees neither ESP nor the outer addresses of a tunnel. That changes the
// meaning of the host's rules, so only the user may ask for it. Even then it is not loaded while another program has a policy.
func (k *Kernel) OffloadESP() {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.offloads = true
}

// errOtherIPsec reports a policy of another program.
var errOtherIPsec = errors.New("another program uses IPsec, and the offload takes its packets past the firewall's rules for ESP and for a tunnel's outer addresses")

// offload loads the modules that the peers need, and reports a failure. Each change of IPsec tries again, and looks for other programs.
func (k *Kernel) offload(x conn, peers []netip.Addr) {
	if !k.offloads {
		return
	}
	err := x.alone()
	for _, a := range peers {
		version := 0
		if a.Is6() {
			version = 1
		}
		if err == nil && !k.loaded[version] {
			err = loadOffload(probes[version])
			k.loaded[version] = err == nil
		}
	}
	if err != nil {
		remedy := "run 'weave stop; weave launch --resume --esp-offload=false'"
		if slices.ContainsFunc([]string{"esp4_offload", "esp6_offload"}, isLoaded) {
			remedy += ", and reboot to remove the module"
		}
		err = fmt.Errorf("%w; %s", err, remedy)
	}
	failure.Note(k.log, err, "--esp-offload does not suit this host")
}

func isLoaded(module string) bool {
	_, err := os.Stat("/sys/module/" + module)
	return err == nil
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
