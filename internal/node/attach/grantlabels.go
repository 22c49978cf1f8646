package attach

import (
	"cmp"
	"slices"

	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
)

// prefixGuests begins the state file's keys for the labels of containers in another's namespace. The owner's ID follows.
const prefixGuests = "allowed/"

// A label is one container's runtime.LabelAllow.
type label struct {
	Owner, Name, Value string
}

func (k *Granter) loadGuests() {
	k.guests = map[string][]label{}
	store.Load(k.Store, prefixGuests, func(owner string, list []label) bool {
		k.guests[owner] = list
		return true
	})
}

// labels returns the labels of all containers that run or may start again, sorted. A container in another's namespace has no record, so its
// label is saved until that owner is removed, or until a container of the same name brings another. k.mu must be held.
func (k *Granter) labels(holders []*holder) (all []label) {
	for _, h := range holders {
		k.noteGuests(h)
		for _, c := range h.labelled {
			all = append(all, label{h.owner, c.Name, c.Labels[runtime.LabelAllow]})
		}
	}
	for owner, list := range k.guests {
		if _, recorded := k.Records.Get(owner); recorded || k.Ports.Has(owner) {
			all = append(all, list...)
		} else {
			delete(k.guests, owner)
			k.Store.Keep(store.Save{Key: prefixGuests + owner})
		}
	}
	for _, id := range k.Records.IDs() {
		if c := k.Records.Container(id); labelled(c) {
			all = append(all, label{id, c.Name, c.Labels[runtime.LabelAllow]})
		}
	}
	slices.SortFunc(all, func(a, b label) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Owner, b.Owner), cmp.Compare(a.Value, b.Value))
	})
	return slices.Compact(all)
}

// noteGuests saves the labels of the containers that run beside a holder's owner.
func (k *Granter) noteGuests(h *holder) {
	for _, c := range h.labelled {
		now := label{h.owner, c.Name, c.Labels[runtime.LabelAllow]}
		list := k.guests[h.owner]
		if c.ID == h.owner || c.ID == "" || slices.ContainsFunc(list, func(had label) bool { return had.Value == now.Value }) {
			continue
		}
		list = slices.DeleteFunc(list, func(had label) bool { return had.Name == now.Name })
		k.guests[h.owner] = append(list, now)
		k.Store.KeepJSON(prefixGuests+h.owner, k.guests[h.owner])
	}
}
