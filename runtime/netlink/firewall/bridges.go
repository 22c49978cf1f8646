package firewall

import (
	"maps"
	"reflect"
	"slices"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// CloseBridges sets the names that an engine has for its bridges, see runtime.EntryRules. It writes nothing before the host table is
// wanted. If it cannot write the rules, Watch tries again.
func (fw *Firewall) CloseBridges(engine string, names []string) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	was := fw.bridges()
	if fw.named[engine] = slices.Clone(names); !fw.exposing || reflect.DeepEqual(was, fw.bridges()) {
		return
	}
	if _, err := fw.assertRules(); err != nil { // the warnings are those of SetExposed
		fw.checkSoon()
	}
}

// bridges returns what is known about the engines' bridges. The caller holds fw.mu.
func (fw *Firewall) bridges() runtime.Bridges {
	return runtime.FindBridges(fw.links, slices.Concat(slices.Collect(maps.Values(fw.named))...))
}

// listLinks updates fw.links, and reports whether that matters to the rules. The caller holds fw.mu.
func (fw *Firewall) listLinks() (changed bool) {
	links, err := netns.Retry(fw.ns.LinkList)
	if err != nil {
		fw.log.Debug("cannot list the host's interfaces", "err", err)
		return false
	}
	was := fw.bridges()
	fw.links = fw.links[:0]
	for _, l := range links {
		fw.links = append(fw.links, l.Attrs().Name)
	}
	return !reflect.DeepEqual(was, fw.bridges())
}

// followLinks requests a check of the rules if the host's interfaces call for one.
func (fw *Firewall) followLinks() {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	if (len(fw.exposed) > 0 || fw.gateway || len(fw.confines) > 0) && fw.listLinks() { // SetExposed lists them too
		fw.checkSoon()
	}
}
