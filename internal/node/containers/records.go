package containers

import (
	"cmp"
	"fmt"
	"net/netip"
	"reflect"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/records"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
)

// recordPrefix is the key prefix of container records in the state file. A record survives restarts of the container, the daemon and the
// machine, so that the container gets the same addresses and names again.
const recordPrefix = "container/"

// record describes how a container is attached.
type record struct {
	Engine           string
	Name             string            // as reported by the engine
	Labels           map[string]string // as reported by the engine
	Owner            string            `json:"Ident"`      // of its addresses: its ID, or that of the container whose namespace it shares
	Container        string            `json:",omitempty"` // the container's ID in the previous release's per-endpoint records
	MAC              runtime.MAC
	MTU              int `json:",omitempty"` // 0 means the network's MTU
	Places           records.Places
	Had              []netip.Prefix `json:",omitempty"` // its last addresses from network drivers
	Joined           int64          `json:",omitempty"` // when it got the latest of Had, in seconds since 1970
	Fixed            []uint16       `json:",omitempty"` // the segments in which it asks a network driver for an address of the user's choice
	Names            []string       // for DNS
	Added            []string       `json:",omitempty"` // those of Names that are from dns-add
	Extras           []extra        `json:",omitempty"` // what dns-add gave besides a name for all its addresses
	Unnamed          []unnamed      `json:",omitempty"` // what could not be registered, because names were off
	Renamed          bool           `json:",omitempty"` // its host name stems from an earlier name
	WithoutDNS       bool           `json:",omitempty"` // it keeps its engine's name servers
	NoMulticastRoute bool
	RewriteHosts     bool
	ExtraHosts       []string // NAME:ADDRESS
}

// add adds requested addresses and names.
func (r *record) add(specs []api.AddressSpec, names []string) {
	r.Places.Ask(specs)
	for _, name := range names {
		if !slices.Contains(r.Names, name) {
			r.Names = append(r.Names, name)
		}
	}
}

// shownID is the number of digits of an ID that engines display.
const shownID = 12

// recorded returns the ID of an engine's attached container that ref means, or "". The records do not know the engine's other containers,
// which a short ref may mean, so the start of an ID counts only from shownID digits.
func (cs *Containers) recorded(engine, ref string) string {
	ids, _ := directory.Choose(ref, shownID, cs.RecordedBy(engine), func(id string) directory.Entry {
		if r, _ := cs.recordOf(id); cs.Ports.Has(cmp.Or(r.Owner, id)) {
			return directory.Entry{ID: id, Name: r.Name}
		}
		return directory.Entry{}
	})
	if len(ids) == 0 {
		return ""
	}
	return ids[0]
}

// aliases returns a container's aliases. An engine may list its host name among them, which is left out if it stems from an earlier name.
func (r *record) aliases(c runtime.Container) []string {
	return slices.DeleteFunc(slices.Clone(c.Aliases), func(alias string) bool { return r.Renamed && alias == c.Hostname })
}

// recordOf returns a copy of a container's record.
func (cs *Containers) recordOf(id string) (record, bool) {
	cs.recording.Lock()
	defer cs.recording.Unlock()
	r, ok := cs.records[id]
	r.Places, r.Names, r.Added, r.Unnamed = slices.Clone(r.Places), slices.Clone(r.Names), slices.Clone(r.Added), slices.Clone(r.Unnamed)
	r.Had, r.Extras = slices.Clone(r.Had), slices.Clone(r.Extras)
	return r, ok
}

// NameOf returns the engine's name for a container, or "".
func (cs *Containers) NameOf(id string) string {
	cs.recording.Lock()
	defer cs.recording.Unlock()
	return cs.records[id].Name
}

// engineOf returns the name of a container's engine, or "".
func (cs *Containers) engineOf(id string) string {
	cs.recording.Lock()
	defer cs.recording.Unlock()
	return cs.records[id].Engine
}

// saveRecord stores a record without waiting for the disk. The allocator has already made its addresses durable.
func (cs *Containers) saveRecord(id string, r record) {
	if was, ok := cs.recordOf(id); ok && reflect.DeepEqual(was, r) {
		return
	}
	cs.Store.KeepJSON(recordPrefix+id, r)
	cs.recording.Lock()
	cs.records[id] = r
	cs.recording.Unlock()
	cs.Ports.Changed(id)
}

func (cs *Containers) deleteRecord(id string) {
	cs.recording.Lock()
	_, ok := cs.records[id]
	delete(cs.records, id)
	cs.recording.Unlock()
	if !ok {
		return
	}
	cs.Store.Keep(store.Save{Key: recordPrefix + id})
	cs.forgetHealth(id)
	cs.Ports.Changed(id)
}

// RecordedBy returns the IDs of an engine's recorded containers.
func (cs *Containers) RecordedBy(engine string) []string {
	cs.recording.Lock()
	defer cs.recording.Unlock()
	var out []string
	for id, r := range cs.records {
		if r.Engine == engine {
			out = append(out, id)
		}
	}
	return out
}

// identify records the name and labels of a container that has a port from a network driver.
func (cs *Containers) identify(c runtime.Container) {
	r, _ := cs.recordOf(c.ID)
	r.Engine, r.Name, r.Labels, r.Owner = cmp.Or(c.Engine, r.Engine), c.Name, c.Labels, c.ID
	cs.saveRecord(c.ID, r)
}

// noteFixed records whether the user has chosen an identified container's address in a segment.
func (cs *Containers) noteFixed(id string, segment uint16, fixed bool) {
	r, _ := cs.recordOf(id)
	r.Fixed = slices.DeleteFunc(slices.Clone(r.Fixed), func(s uint16) bool { return s == segment })
	if fixed {
		r.Fixed = append(r.Fixed, segment)
	}
	cs.saveRecord(id, r)
}

// forgetUnowned deletes the record of a container without ports if no engine will report its removal, unless it has addresses to
// return to.
func (cs *Containers) forgetUnowned(id string) {
	if r, _ := cs.recordOf(id); r.Engine == "" && len(r.Places) == 0 && len(r.Had) == 0 && !cs.Ports.Has(id) {
		cs.deleteRecord(id)
	}
}

// desiredRecord returns how to attach a running container: as recorded, or else as its settings request. It returns false if the container
// is not to be attached.
func (cs *Containers) desiredRecord(c runtime.Container, all bool) (record, bool, error) {
	request, err := runtime.RequestOf(c, all)
	r, _ := cs.recordOf(c.ID)
	if t, _ := cs.ResolvePID(c.PID); request.Wanted && (len(r.Places) == 0 || cs.Ports.OwnerIn(t) == "") { // each start uses the current options
		r.NoMulticastRoute = cs.Cfg.Engines.NoMulticastRoute
		if c.Shimmed() {
			r.RewriteHosts = !cs.Cfg.Engines.NoRewriteHosts || len(r.ExtraHosts) > 0
		}
	}
	if len(r.Places) > 0 { // a record without places belongs to a container that is only in its engine's networks
		return r, true, nil
	}
	if err != nil || !request.Wanted {
		return record{}, false, err
	}
	r.Engine, r.MAC, r.MTU = c.Engine, request.MAC, request.MTU
	specs, err := api.ParseAddresses(request.Addresses)
	if err != nil {
		return record{}, false, fmt.Errorf("addresses of %s: %w", c.Name, err)
	}
	r.add(specs, append(cs.namesOf(c), request.Names...))
	return r, true, nil
}

// An Attachment is what is recorded about a container.
type Attachment struct {
	Name      string
	Labels    map[string]string
	MAC       runtime.MAC
	Addresses []netip.Prefix // from attach, a hook or the proxy, without the IPv6 addresses that accompany them
}

// Recorded returns a container's attachment, or the zero value.
func (cs *Containers) Recorded(id string) Attachment {
	r, _ := cs.recordOf(id)
	return Attachment{Name: r.Name, Labels: r.Labels, MAC: r.MAC, Addresses: r.Places.Addresses()}
}

// Known returns the IDs of the engines' containers that have been in a network, whether or not they run.
func (cs *Containers) Known() []string {
	ids := cs.recordedIDs()
	for _, w := range cs.withdrawals(func(w *withdrawal) bool { return runtime.IsEngineID(w.Port.OwnerID()) }) {
		ids = append(ids, w.Port.OwnerID())
	}
	return ids
}
