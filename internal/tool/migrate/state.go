package migrate

import (
	"math/rand/v2"
	"net/netip"
	"strings"
	"time"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/access"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/ipam"
	"weave.example/weave/peer"
)

// A return reads the state file instead of asking the daemon, because a daemon that does not work is a reason to return. These are keys of
// that file.
const (
	namesKey = "name/"
	ipamKey  = "ipam/"
)

// containerKeys begin the records of this host's containers, names and addresses.
var containerKeys = []string{namesKey, ipamKey + "holding/", "port/", "container/", "health/", "engine/", "membership/", "host-proxy"}

// withState calls use with the state of a daemon that is not running, if it has any.
func withState(dir string, use func(*store.Store) error) error {
	path := config.Paths{State: dir}.Store()
	if !fileutil.Exists(path) {
		return nil
	}
	st, err := store.Open(path)
	if err != nil {
		return err
	}
	defer st.Close()
	return use(st)
}

// forgetContainers deletes what has become outdated under Weave Net. The host's key stays, because other hosts have pinned it, and so does
// the ring.
func forgetContainers(dir string) error {
	return withState(dir, func(st *store.Store) error {
		var gone []store.Save
		for _, prefix := range containerKeys {
			for _, s := range st.List(prefix) {
				gone = append(gone, store.Save{Key: s.Key})
			}
		}
		return st.Update(gone)
	})
}

// update replaces the names and allocations of a snapshot by weave's.
func (s *snapshot) update(st *store.Store) error {
	var names []entry
	store.Load(st, namesKey, func(_ string, r dns.Record) bool {
		if r.Addr.Is4() {
			names = append(names, entry{binding: binding{dns.Canonical(r.Name), r.Addr}, Origin: s.Router.Name, Owner: r.OwnerID})
		}
		return true
	})
	if s.Names = namesOf(s.Router.Name, names); s.IPAM == nil {
		return nil
	}
	name, err := peer.ParseName(s.Router.Name)
	if err != nil {
		return err
	}
	cfg := ipam.Config{Name: name, Range: s.IPAM.Range, Rand: rand.NewPCG(0, 0)}
	for _, saved := range st.List(ipamKey) {
		if err := cfg.Saved.Restore(strings.TrimPrefix(saved.Key, ipamKey), saved.Value); err != nil {
			return err
		}
	}
	fx := ipam.New(cfg).Step(time.Now(), ipam.List{})
	before := *s
	s.Allocations = nil
	for _, h := range fx.Replies[0].Holdings {
		a := allocation{h.OwnerID, h.CIDR}
		if strings.HasPrefix(a.Owner, "docker:") || strings.HasPrefix(a.Owner, "weave:") && a.Owner != access.OwnerID {
			a.Owner = h.CIDR.Addr().String()
		}
		if h.CIDR.Addr().Is4() && !before.borrowed(h.CIDR) { // checkBorrowed has left only those of stopped containers
			s.Allocations = append(s.Allocations, a)
		}
	}
	var ring []api.IPAMEntry
	for _, part := range fx.Publish.Segments {
		ring = append(ring, api.IPAMEntry{Token: part.Start.String(), Size: uint32(part.Size), Peer: part.Owner.String()})
	}
	for _, a := range s.lent(ring) {
		s.Allocations = append(s.Allocations, allocation{lentOwner, netip.PrefixFrom(a, s.IPAM.Range.Bits())})
	}
	return nil
}
