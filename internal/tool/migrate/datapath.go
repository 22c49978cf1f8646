package migrate

import (
	"errors"
	"fmt"
	"slices"

	vnl "github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/netns"
)

const (
	ovsDevice    = "datapath"
	oldIPsecMark = 0x20000 // of the packets that Weave Net encrypts

	// From include/uapi/linux/openvswitch.h.
	ovsDelete       = 2 // OVS_DP_CMD_DEL
	ovsDatapathName = 1 // OVS_DP_ATTR_NAME
)

// freeTunnel removes the VXLAN devices of a stopped Weave Net, which hold its UDP port, and their encryption. It keeps the datapath,
// without which Weave Net refuses to start again.
func freeTunnel() error {
	// The rules go last: only they identify the inbound states, also to a second attempt.
	var rules []iptRule
	if err := pruneTables(func(t iptTable) (nothing iptRemoval) {
		rules = append(rules, t.rules...)
		return nothing
	}, "mangle"); err != nil {
		return err
	}
	// The states go before the devices: the kernel answers a packet for a closed port with an ICMP error, which would quote it decrypted.
	policies, err := removeOldStates(rules)
	if err != nil {
		return fmt.Errorf("remove the IPsec states of Weave Net: %w", err)
	}
	// The devices go before the policies: the datapath's flows outlive the daemon, and would send in the clear.
	if err := removeOldVXLANs(); err != nil {
		return err
	}
	for _, p := range policies {
		if err := vnl.XfrmPolicyDel(&p); err != nil && !errors.Is(err, unix.ENOENT) {
			return fmt.Errorf("remove the IPsec policies of Weave Net: %w", err)
		}
	}
	return pruneTables(func(t iptTable) iptRemoval {
		return iptRemoval{chains: t.oldChains("WEAVE-IPSEC-"), rules: []iptRule{iptCleartextDrop}}
	}, "filter", "mangle")
}

// ovsIndex returns the interface index of Weave Net's datapath, or 0 if there is none.
func ovsIndex() (int, error) {
	link, err := vnl.LinkByName(ovsDevice)
	if netns.IsGone(err) || err == nil && link.Type() != "openvswitch" {
		return 0, nil
	} else if err != nil {
		return 0, fmt.Errorf("find the interface %s: %w", ovsDevice, err)
	}
	return link.Attrs().Index, nil
}

func removeOldVXLANs() error {
	master, err := ovsIndex()
	if master == 0 {
		return err
	}
	links, err := netns.Retry(vnl.LinkList)
	if err != nil {
		return fmt.Errorf("list interfaces: %w", err)
	}
	for _, link := range links {
		if link.Type() == "vxlan" && link.Attrs().MasterIndex == master {
			if err := vnl.LinkDel(link); err != nil && !netns.IsGone(err) {
				return fmt.Errorf("delete the interface %s: %w", link.Attrs().Name, err)
			}
		}
	}
	return nil
}

// removeOldStates returns the policies with Weave Net's mark, and removes the states whose SPIs they or its rules in the table mangle name.
func removeOldStates(rules []iptRule) ([]vnl.XfrmPolicy, error) {
	policies, err := netns.Retry(func() ([]vnl.XfrmPolicy, error) { return vnl.XfrmPolicyList(unix.AF_INET) })
	if kernelLacks(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	policies = slices.DeleteFunc(policies, func(p vnl.XfrmPolicy) bool {
		return p.Mark == nil || *p.Mark != vnl.XfrmMark{Value: oldIPsecMark, Mask: oldIPsecMark} ||
			p.Dir != vnl.XFRM_DIR_OUT || p.Proto != unix.IPPROTO_UDP || len(p.Tmpls) != 1 || p.Tmpls[0].Reqid != 0
	})
	states, err := netns.Retry(func() ([]vnl.XfrmState, error) { return vnl.XfrmStateList(unix.AF_INET) })
	if err != nil {
		return nil, err
	}
	for _, s := range states {
		outbound := func(p vnl.XfrmPolicy) bool { return p.Tmpls[0].Spi == s.Spi && p.Tmpls[0].Dst.Equal(s.Dst) }
		inbound := func(r iptRule) bool {
			return r.chain == "WEAVE-IPSEC-IN" && r.spi == uint32(s.Spi) && r.dst == s.Dst.String()+"/32"
		}
		if slices.ContainsFunc(policies, outbound) || slices.ContainsFunc(rules, inbound) {
			if err := vnl.XfrmStateDel(&s); err != nil && !errors.Is(err, unix.ESRCH) {
				return nil, err
			}
		}
	}
	return policies, nil
}

// removeDatapath deletes Weave Net's Open vSwitch datapath with its VXLAN devices. Its veths stay.
func removeDatapath() error {
	if index, err := ovsIndex(); index == 0 {
		return err
	}
	if err := ovsCall("ovs_datapath", ovsDelete, 0, nl.NewRtAttr(ovsDatapathName, nl.ZeroTerminated(ovsDevice))); err != nil && !errors.Is(err, unix.ENODEV) {
		return fmt.Errorf("delete the interface %s: %w", ovsDevice, err)
	}
	return nil
}

// ovsCall sends a command to a generic netlink family of Open vSwitch. index is that of a datapath, or 0 if an attribute names it.
func ovsCall(family string, command uint8, index int, attrs ...*nl.RtAttr) error {
	f, err := vnl.GenlFamilyGet(family)
	if err != nil {
		return err
	}
	req := nl.NewNetlinkRequest(int(f.ID), unix.NLM_F_ACK)
	req.AddRawData(append([]byte{command, uint8(f.Version), 0, 0}, nl.Uint32Attr(uint32(index))...))
	for _, a := range attrs {
		req.AddRawData(a.Serialize())
	}
	_, err = req.Execute(unix.NETLINK_GENERIC, 0)
	return err
}
