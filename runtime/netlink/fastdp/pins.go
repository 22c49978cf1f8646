package fastdp

import (
	"slices"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
)

// PinFast drops the VXLAN packets that would leave by another interface than their pin's. It applies also to a path that is opened later.
func (d *Devices) PinFast(pins []runtime.Pin) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	had := d.rules.pins
	d.rules.pins = pins
	same := slices.EqualFunc(had, pins, func(a, b runtime.Pin) bool { return a.To == b.To && a.Device == b.Device })
	if same || !d.rules.guarded {
		return nil
	}
	err := d.writeGuard()
	if err != nil {
		d.rules.pins = had // so that the next call tries again
	}
	return err
}

// pinRules returns the rules of the guard table's chain for the pins.
func (s *ruleState) pinRules() (rules []nft.Expr) {
	for _, p := range s.pins {
		packets := nft.Seq(nft.IPOf(p.To.Addr()).Match(), nft.Proto(unix.IPPROTO_UDP), nft.DestPort(uint16(s.port)), nft.To(p.To))
		if p.Device != "" {
			rules = append(rules, nft.Seq(packets, nft.MetaIsNot(unix.NFT_META_OIFNAME, nft.IfName(p.Device)...), nft.Count(), nft.Drop()))
		}
		rules = append(rules, nft.Seq(packets, nft.Accept()))
	}
	return rules
}
