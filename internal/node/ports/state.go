package ports

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/netip"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
)

// State format 1 has a port's interface and its endpoint under separate keys. Both are written in one transaction, and joined when they are
// read. The layout stays because a host may go back to the previous release, which would free the addresses of endpoints that it does not
// find.
const (
	prefixCommon   = "attachment/"       // DEV-INODE
	prefixAttached = "segment/attached/" // NUMBER/DEV-INODE
	prefixLeased   = "segment/lent/"     // ENDPOINT, for a leased port in a segment other than 0
	infixEndpoint  = "/endpoint/"        // between a Driver and an endpoint's ID
)

type savedInterface struct {
	Boot string
	runtime.Attachment
	Container string `json:",omitempty"` // under prefixLeased, where ID is the endpoint's
	Interface string `json:",omitempty"` // the previous release's Target.Link
	Guarded   bool
}

type savedDockerEndpoint struct {
	Boot, Network, Sandbox    string
	MAC                       runtime.MAC
	Addresses                 []netip.Prefix
	Claimed, NoMulticastRoute bool
	Lease                     savedLease `json:",omitzero"`
	Interface                 string     `json:",omitempty"`
}

// savedLease describes a leased interface until its namespace is known. In segment 0 it has no other record meanwhile.
type savedLease struct {
	Addresses []netip.Prefix
	MTU       int
}

type savedPluginEndpoint struct {
	Boot string
	api.Endpoint
	NetworkID             string
	Port                  savedPluginPort
	Assigned, AddressOnly bool
	Request               [32]byte
}

type savedPluginPort struct {
	Ident, Interface string
	Target           runtime.Target
	Segment          uint16
	MAC              runtime.MAC
	Addresses        []netip.Prefix
}

// records returns a port's records by key. The zero Port has none.
func (ps *Ports) records(p Port) map[string]any {
	out, e := map[string]any{}, p.Endpoint
	v := savedInterface{Boot: ps.Boot, Attachment: p.Attachment, Guarded: ps.guarded(p)}
	switch space := fmt.Sprintf("%d-%d", p.Target.ID.Dev, p.Target.ID.Inode); {
	case p.Segment != 0 && p.Leased():
		v.ID, v.Container = e.ID, p.ID
		out[prefixLeased+e.ID] = v
	case p.Unplaced():
	case p.Segment != 0:
		out[fmt.Sprintf("%s%d/%s", prefixAttached, p.Segment, space)] = v
	default:
		out[prefixCommon+space] = v
	}
	switch key := string(e.Driver) + infixEndpoint + e.ID; e.Driver {
	case Docker, Swarm:
		var lease savedLease
		if p.Unplaced() && !p.Unwired {
			lease = savedLease{p.Addresses, p.MTU}
		}
		out[key] = savedDockerEndpoint{ps.Boot, e.Network, e.Sandbox, p.MAC, e.Addresses, e.OwnsAddresses, !p.MulticastRoute, lease, e.Interface}
	case Plugin:
		port := savedPluginPort{p.ID, e.Reply.Interface, p.Target, p.Segment, p.MAC, e.Addresses}
		out[key] = savedPluginEndpoint{ps.Boot, e.Reply, e.Network, port, !e.OwnsAddresses, p.Unwired, e.Request}
	}
	return out
}

// saves returns the writes that replace was by now.
func (ps *Ports) saves(was, now Port) (out []store.Save) {
	records := ps.records(now)
	for key := range ps.records(was) {
		if records[key] == nil {
			out = append(out, store.Save{Key: key})
		}
	}
	for key, v := range records {
		value, _ := json.Marshal(v) // cannot fail with these types
		out = append(out, store.Save{Key: key, Value: value})
	}
	return out
}

// Saved returns the interfaces of this boot that a store records.
func Saved(st *store.Store, boot string) (list []runtime.Attachment) {
	for _, p := range SavedPorts(st, boot) {
		if !p.Unplaced() {
			list = append(list, p.Attachment)
		}
	}
	return list
}

// SavedPorts is like Saved for whole ports, including those whose namespace is not known.
func SavedPorts(st *store.Store, boot string) []Port {
	ps := &Ports{Store: st, Boot: boot, table: newTable()}
	ps.load()
	return ps.All()
}

// load reads the ports of this boot.
func (ps *Ports) load() {
	for _, prefix := range []string{prefixCommon, prefixAttached, prefixLeased} {
		store.Load(ps.Store, prefix, func(id string, v savedInterface) bool {
			if v.Boot != ps.Boot {
				return false
			}
			p := Port{Attachment: v.Attachment}
			p.Intercepted = p.Intercepted || len(p.Redirected) > 0
			if v.Interface != "" {
				p.Target.Link, p.Target.Port = v.Interface, p.Target.HostPort()
			}
			if prefix == prefixLeased {
				p.ID, p.Endpoint = cmp.Or(v.Container, id), Endpoint{Driver: Docker, ID: id}
				_, p.Target.Port = p.lease().Names()
			}
			ps.put(p)
			return true
		})
	}
	for _, d := range []Driver{Docker, Swarm} {
		store.Load(ps.Store, string(d)+infixEndpoint, func(id string, v savedDockerEndpoint) bool {
			if v.Boot != ps.Boot {
				return false
			}
			_, port := runtime.Lease{ID: id}.Names()
			p, ok := ps.Endpoint(id)
			if !ok {
				p, ok = ps.list[key{port: port}]
			}
			if !ok {
				p.ID, p.MAC, p.Addresses, p.Target.Port, p.Unwired = id, v.MAC, v.Addresses, port, v.Sandbox == ""
			}
			if len(v.Lease.Addresses) > 0 {
				p.Unwired = false
				p.Addresses = v.Lease.Addresses
				p.MTU = v.Lease.MTU
			}
			if p.Unplaced() {
				p.MulticastRoute = !v.NoMulticastRoute
			}
			p.Endpoint = Endpoint{Driver: d, ID: id, Network: v.Network, Sandbox: v.Sandbox, Addresses: v.Addresses, OwnsAddresses: v.Claimed, Interface: v.Interface}
			ps.put(p)
			return true
		})
	}
	store.Load(ps.Store, string(Plugin)+infixEndpoint, func(id string, v savedPluginEndpoint) bool {
		p, _ := ps.in(v.Port.Target.ID, v.Port.Segment)
		if v.Boot != ps.Boot || !v.AddressOnly && p.ID != v.Port.Ident {
			return false
		}
		p.ID, p.Unwired = v.Port.Ident, v.AddressOnly
		p.Endpoint = Endpoint{Plugin, id, v.NetworkID, v.Namespace, v.Addresses, !v.Assigned, "", v.Request, v.Endpoint}
		ps.put(p)
		return true
	})
}
