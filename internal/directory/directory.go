package directory

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
)

// Directory is a snapshot of everything in the network that has a name.
type Directory struct {
	Entries  []Entry  // with one for each host, even without an address
	Networks []string // the names of all networks
	Silent   []string // why the containers of some hosts are missing
}

// An Entry is a container, a host or a client. One of the kind api.EndAddress holds a name that none of these has.
type Entry struct {
	Kind       api.EndKind
	ID         string   // the owner ID of its addresses and names; "" for a client
	Name       string   // as users see it
	Names      []string // registered, both with and without the domain
	Service    string   // as in api.FlowEnd
	Labels     map[string]string
	Interfaces []api.Interface

	Peer, Nickname string // of its host; "" for a client
	Down           bool   // its host cannot be reached
}

// Host returns the name by which users know the entry's host.
func (e Entry) Host() string { return cmp.Or(e.Nickname, e.Peer) }

// String returns a container as NAME@HOST, and any other entry by its name.
func (e Entry) String() string {
	if e.Kind == api.EndContainer {
		return e.Name + "@" + e.Host()
	}
	return e.Name
}

// Addrs returns the addresses of all of the entry's interfaces.
func (e Entry) Addrs() (list []netip.Addr) {
	for _, c := range e.Interfaces {
		for _, p := range c.Addresses {
			list = append(list, p.Addr())
		}
	}
	return list
}

// A Ref is a word in its parts.
type Ref struct {
	Name    string
	Addr    netip.Addr // valid if Name is an address
	Network string     // "" is any
	Host    string     // "" is any
}

// Literal returns the Ref for a word that is not to be split. An IPv6 address may have brackets.
func Literal(word string) Ref {
	a, _ := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(word, "["), "]"))
	return Ref{Name: word, Addr: a.Unmap()}
}

// String returns the word without the network.
func (r Ref) String() string {
	if r.Host == "" {
		return r.Name
	}
	return r.Name + "@" + r.Host
}

// Parse splits a word. It takes a suffix for a host or a network only if there is one of that name.
func (d *Directory) Parse(word string) Ref {
	ref := Literal(word)
	exists := func() bool { _, by := d.Find(ref); return by != NoMatch }
	if name, there := api.AtHost(word, d.Entries, hostOf); there != nil && !exists() {
		ref = Literal(name)
		ref.Host = word[len(name)+1:]
	}
	var longest string // the name of a network may contain dots too
	for _, network := range d.Networks {
		if at := len(ref.Name) - len(network) - 1; at > 0 && len(network) > len(longest) && strings.EqualFold(ref.Name[at:], "."+network) {
			longest = network
		}
	}
	if longest == "" || ref.Addr.IsValid() || exists() {
		return ref
	}
	cut := Literal(ref.Name[:len(ref.Name)-len(longest)-1])
	cut.Network, cut.Host = longest, ref.Host
	return cut
}

func hostOf(e Entry) (name, nickname string) { return e.Peer, e.Nickname }

// Find returns the entries that match a Ref best, in their order. They have only the interfaces with its network and its address.
func (d *Directory) Find(ref Ref) (found []Entry, by Match) {
	all := d.Entries
	if ref.Host != "" {
		all = api.OnHost(ref.Host, all, hostOf)
	}
	if ref.Network != "" {
		all = narrow(all, func(c api.Interface) bool { return c.In(ref.Network) })
	}
	if ref.Addr.IsValid() {
		has := func(p netip.Prefix) bool { return p.Addr() == ref.Addr.WithZone("") }
		if found = narrow(all, func(c api.Interface) bool { return slices.ContainsFunc(c.Addresses, has) }); found != nil {
			return found, ByAddress
		}
	}
	return Choose(ref.Name, MinIDPrefix, all, func(e Entry) Entry { return e })
}

// Exact is like Find for commands that connect to what they find, or change it. While db is stopped, they must not take db.eu or the host
// db in its place. A first label counts only with the host.
func (d *Directory) Exact(ref Ref) []Entry {
	found, by := d.Find(ref)
	if by == ByHost || by == ByLabel && ref.Host == "" {
		return nil
	}
	return found
}

// narrow returns the entries that have a wanted interface, without their other interfaces.
func narrow(all []Entry, wanted func(api.Interface) bool) (list []Entry) {
	for _, e := range all {
		if slices.ContainsFunc(e.Interfaces, wanted) {
			e.Interfaces = slices.DeleteFunc(slices.Clone(e.Interfaces), func(c api.Interface) bool { return !wanted(c) })
			list = append(list, e)
		}
	}
	return list
}

// Containers is like Find, but leaves out the other kinds of entries.
func (d *Directory) Containers(ref Ref) []Entry {
	found, _ := d.Find(ref)
	return slices.DeleteFunc(found, func(e Entry) bool { return e.Kind != api.EndContainer })
}

// One returns the only one of the entries that were found for a Ref, or an error for users.
func (d *Directory) One(ref Ref, found []Entry) (Entry, error) {
	switch len(found) {
	case 0:
		return Entry{}, d.Missing(ref)
	case 1:
		return found[0], nil
	}
	choices := api.Texts(found)
	if len(slices.Compact(slices.Sorted(slices.Values(choices)))) < len(choices) { // their names do not tell them apart
		for i, e := range found {
			if list := e.Addrs(); len(list) > 0 {
				choices[i] = list[0].String()
			}
		}
	}
	slices.Sort(choices)
	where := ""
	if ref.Network != "" {
		where = " in the network " + ref.Network
	}
	return Entry{}, api.Invalid(fmt.Sprintf("%q names %d containers%s; choose one of them, or give an address: %s", ref, len(found), where, api.Some(choices)))
}

// A NotFound is the error for a word that stands for nothing. It has api.KindInvalid.
type NotFound string

func (e NotFound) Error() string { return string(e) }
func (e NotFound) Unwrap() error { return api.Invalid(string(e)) }

// Missing returns the error for a Ref that finds no container. It is a NotFound unless the container is in other networks.
func (d *Directory) Missing(ref Ref) error {
	var others []string
	for _, e := range d.Containers(Ref{Name: ref.Name, Addr: ref.Addr, Host: ref.Host}) {
		for _, c := range e.Interfaces {
			others = append(others, c.Network)
		}
	}
	if ref.Network != "" && others != nil {
		return Elsewhere(ref, others)
	}
	text := fmt.Sprintf("no container is called %q", ref)
	if _, host, found := api.CutHost(ref.Name); found && ref.Host == "" {
		text += fmt.Sprintf(", and no host %q", host)
	} else if d.Silent != nil {
		return NotFound(text + " on the hosts that answer: " + api.Some(d.Silent))
	}
	return NotFound(text + "; 'weave ps --all-hosts' lists them")
}

// Elsewhere returns the error for a Ref whose containers are only in other networks than it names.
func Elsewhere(ref Ref, networks []string) error {
	networks = slices.Compact(slices.Sorted(slices.Values(networks)))
	return api.Invalid(fmt.Sprintf("%s is not in the network %s, but in %s", ref, ref.Network, strings.Join(networks, " and ")))
}
