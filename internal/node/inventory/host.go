package inventory

import (
	"net/netip"
	"reflect"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
)

// A HostInterface is the host's own interface in a segment.
type HostInterface struct {
	Segment   uint16
	Network   string // the ID of a separate network, if it is known
	MAC       runtime.MAC
	Addresses []netip.Prefix
	Exposed   bool // the user has asked for it; otherwise a service or a command needs it
}

// SetHost replaces the host's interfaces. Package access saves them. The caller must not change list afterwards.
func (rs *Records) SetHost(list []HostInterface) {
	if was := rs.host.Swap(&list); was == nil || !reflect.DeepEqual(*was, list) {
		rs.changed(api.HostOwner)
	}
}

// Host returns the host's interfaces. The caller must not change them.
func (rs *Records) Host() []HostInterface {
	if list := rs.host.Load(); list != nil {
		return *list
	}
	return nil
}

// HostAddresses returns the addresses of those of the host's interfaces that match.
func (rs *Records) HostAddresses(match func(HostInterface) bool) (all []netip.Prefix) {
	for _, i := range rs.Host() {
		if match(i) {
			all = append(all, i.Addresses...)
		}
	}
	return all
}
