package ports

import (
	"encoding/json"
	"fmt"
	"strings"

	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
)

// prefix begins the keys of ports in the state file. BOOT/SEGMENT/NAME follows: the kernel's boot ID, and the port's key in the table. The
// value is the JSON of a Port.
const prefix = "port/"

// stateKey returns a port's key in the state file.
func (ps *Ports) stateKey(p Port) string {
	k := p.key()
	return fmt.Sprintf("%s%s/%d/%s", prefix, ps.Boot, k.segment, k.port)
}

// saves returns the writes that replace was by now. The zero Port has no record.
func (ps *Ports) saves(was, now Port) (out []store.Save) {
	none := Port{}.key()
	if was.key() != none && was.key() != now.key() {
		out = append(out, store.Save{Key: ps.stateKey(was)})
	}
	if now.key() != none {
		value, _ := json.Marshal(now) // plain data
		out = append(out, store.Save{Key: ps.stateKey(now), Value: value})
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

// load reads the ports of this boot, and deletes the others.
func (ps *Ports) load() {
	store.Load(ps.Store, prefix, func(id string, p Port) bool {
		if !strings.HasPrefix(id, ps.Boot+"/") {
			return false
		}
		ps.put(p)
		return true
	})
}
