package containers

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/allocator"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
)

// recordPrefix is that of engines' containers in the state file. A record
// outlives the container's runs, the daemon's and the machine's: a container that
// starts again gets what it had.
const recordPrefix = "container/"

// record is how a container is attached.
type record struct {
	Engine           string
	Name             string            // what its engine calls it
	Labels           map[string]string // what its engine says of it
	Ident            string            // what its addresses are held under: its own id, or that of the container whose namespace it shares
	Container        string            `json:",omitempty"` // in the release before the record was an endpoint's, of the container with that id
	MAC              runtime.MAC
	MTU              int `json:",omitempty"` // 0: the network's
	Places           allocator.Places
	Names            []string // for DNS
	Renamed          bool     `json:",omitempty"` // its host name stems from an earlier name
	WithoutDNS       bool     `json:",omitempty"` // it goes on asking whom its engine has it ask
	NoMulticastRoute bool
	RewriteHosts     bool
	ExtraHosts       []string // NAME:ADDRESS
}

// ask adds addresses and names to what is wanted.
func (r *record) ask(specs []api.AddressSpec, names []string) {
	r.Places.Ask(specs)
	for _, name := range names {
		if !slices.Contains(r.Names, name) {
			r.Names = append(r.Names, name)
		}
	}
}

// aliases returns a container's aliases. Docker 26 lists its host name among them, which is left out if it stems from an earlier name.
func (r *record) aliases(c runtime.Container) []string {
	return slices.DeleteFunc(slices.Clone(c.Aliases), func(alias string) bool { return r.Renamed && alias == c.Hostname })
}

// records are what is known of engines' containers, by their ids.
type records struct {
	store *store.Store
	touch func(id string) // is called when one changes

	mu  sync.Mutex
	all map[string]record
}

// load reads the records.
func (rs *records) load() error {
	return store.Load(rs.store, recordPrefix, func(id string, r record) bool {
		rs.all[id] = r
		return true
	})
}

// recall is what is known of a container.
func (rs *records) recall(id string) (record, bool) {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	r, ok := rs.all[id]
	r.Places, r.Names = slices.Clone(r.Places), slices.Clone(r.Names)
	return r, ok
}

// remember keeps a record. What it says of addresses is durable already.
func (rs *records) remember(id string, r record) {
	if was, ok := rs.recall(id); ok && reflect.DeepEqual(was, r) {
		return
	}
	rs.store.KeepJSON(recordPrefix+id, r)
	rs.mu.Lock()
	rs.all[id] = r
	rs.mu.Unlock()
	rs.touch(id)
}

func (rs *records) forget(id string) {
	rs.mu.Lock()
	_, ok := rs.all[id]
	delete(rs.all, id)
	rs.mu.Unlock()
	if !ok {
		return
	}
	rs.store.Keep(store.Save{Key: recordPrefix + id})
	rs.touch(id)
}

// of lists the containers of an engine that there are records of.
func (rs *records) of(engine string) []string {
	rs.mu.Lock()
	defer rs.mu.Unlock()
	var out []string
	for id, r := range rs.all {
		if r.Engine == engine {
			out = append(out, id)
		}
	}
	return out
}

// identify records the name and labels of a container that has a driver's port.
func (cs *Containers) identify(c runtime.Container) {
	r, _ := cs.recall(c.ID)
	r.Engine, r.Name, r.Labels, r.Ident = cmp.Or(c.Engine, r.Engine), c.Name, c.Labels, c.ID
	cs.remember(c.ID, r)
}

// forgetUnowned forgets a container without ports if no engine will report its removal.
func (cs *Containers) forgetUnowned(id string) {
	if r, _ := cs.recall(id); r.Engine == "" && len(r.Places) == 0 && !cs.Ports.Has(id) {
		cs.forget(id)
	}
}

// order is what a container that runs is to get: what it had, or what its settings ask
// for; false if nothing.
func (cs *Containers) order(c runtime.Container, all bool) (record, bool, error) {
	request, err := runtime.RequestOf(c, all)
	r, _ := cs.recall(c.ID)
	if t, _ := cs.Resolve(strconv.Itoa(c.PID)); request.Wanted && (len(r.Places) == 0 || cs.heldBy(t) == "") { // each start follows the present options
		r.NoMulticastRoute = cs.Cfg.Engines.NoMulticastRoute
		if c.Shimmed() {
			r.RewriteHosts = !cs.Cfg.Engines.NoRewriteHosts || len(r.ExtraHosts) > 0
		}
	}
	if len(r.Places) > 0 { // else it has its engine's networks only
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
	r.ask(specs, append(cs.namesOf(c), request.Names...))
	return r, true, nil
}

// namesOf is ownNames, where containers are to have any.
func (cs *Containers) namesOf(c runtime.Container) []string {
	if cs.Cfg.Engines.WithoutDNS {
		return nil
	}
	return cs.ownNames(c)
}

// ownNames is what a container is called: its host name where that has a domain,
// else the name that the proxy would have given it; and what other containers of
// its engine's networks call it.
func (cs *Containers) ownNames(c runtime.Container) []string {
	if cs.Names == nil {
		return nil
	}
	domain := cs.Cfg.Names.Domain
	names := []string{qualified(c)}
	r, _ := cs.recall(c.ID)
	if names[0] == "" || r.Renamed {
		names = nil
		if name, ok := cs.Cfg.Engines.Naming.Hostname(c.Name, c.Labels); ok {
			names = append(names, domain.Complete(name))
		}
	}
	for _, alias := range r.aliases(c) {
		name := domain.Complete(alias)
		if _, err := dns.ParseDomain(name); err != nil {
			cs.Log.Info("an alias of a container cannot be a name here", "container", c.Name, "alias", alias, "err", err)
			continue
		}
		names = append(names, name)
	}
	return names
}

// qualified is a container's own name with its domain, "" where it has none.
func qualified(c runtime.Container) string {
	switch {
	case c.Domain != "":
		return c.Hostname + "." + c.Domain
	case strings.Contains(c.Hostname, "."):
		return c.Hostname
	}
	return ""
}
