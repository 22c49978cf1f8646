package netns

import (
	"errors"
	"fmt"
	"strings"

	vnl "github.com/vishvananda/netlink"
	"github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
)

// The values of IFLA_LINKMODE, from linux/if.h.
const (
	modeDefault = 0
	modeDormant = 1
)

// SetDormant makes all ports of a bridge dormant, including those that LinkSetMaster adds later, or wakes them. A missing bridge has none.
//
// A bridge passes no frame to or from a dormant port (Documentation/networking/operstates.rst). That needs no module, and outlasts the
// process and a loss of the carrier. The port stays up, so its peer keeps the carrier, addresses and routes.
func (s *NS) SetDormant(bridge string, dormant bool) error {
	s.dormantMu.Lock()
	defer s.dormantMu.Unlock()
	s.dormant = ""
	if dormant {
		s.dormant = bridge
	}
	master, err := s.LinkByName(bridge)
	if IsGone(err) {
		return nil
	}
	if err != nil {
		return err
	}
	links, err := Retry(s.LinkList)
	if err != nil {
		return err
	}
	return s.Do(func() (err error) {
		for _, l := range links {
			a := l.Attrs()
			port := a.MasterIndex == master.Attrs().Index
			own := strings.HasPrefix(a.Name, runtime.HostPrefix) || strings.HasPrefix(a.Name, bridge+"-")
			stray := own && a.MasterIndex == 0 // a repair may bring it back
			awake := a.OperState == vnl.OperUp || a.OperState == vnl.OperUnknown
			if dormant && port || !dormant && !awake && (port || stray) {
				err = errors.Join(err, setDormant(a, dormant))
			}
		}
		return err
	})
}

// LinkSetMaster makes a link a port of a bridge. Under SetDormant the port never passes a frame.
func (s *NS) LinkSetMaster(link, bridge vnl.Link) error {
	s.dormantMu.RLock()
	defer s.dormantMu.RUnlock()
	if s.dormant != "" && s.dormant == bridge.Attrs().Name {
		if err := s.Do(func() error { return setDormant(link.Attrs(), true) }); err != nil {
			return err
		}
	}
	return s.Handle.LinkSetMaster(link, bridge)
}

// setDormant changes a link in the calling thread's namespace. The state applies at once, and the mode whenever the carrier returns.
func setDormant(link *vnl.LinkAttrs, dormant bool) error {
	mode := byte(modeDefault)
	state := byte(vnl.OperUp)
	if dormant {
		mode = modeDormant
		state = vnl.OperDormant
	}
	msg := nl.NewIfInfomsg(unix.AF_UNSPEC)
	msg.Index = int32(link.Index)
	req := nl.NewNetlinkRequest(unix.RTM_SETLINK, unix.NLM_F_ACK)
	req.AddData(msg)
	req.AddData(nl.NewRtAttr(unix.IFLA_LINKMODE, []byte{mode}))
	req.AddData(nl.NewRtAttr(unix.IFLA_OPERSTATE, []byte{state}))
	if _, err := req.Execute(unix.NETLINK_ROUTE, 0); err != nil && !IsGone(err) {
		return fmt.Errorf("set the mode of %s: %w", link.Name, err)
	}
	return nil
}
