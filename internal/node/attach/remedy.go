package attach

import (
	"cmp"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

// Problems describes the withdrawals.
func (l *Withdrawals) Problems() (texts []string) {
	for _, w := range l.matching(l.lasts) {
		texts = append(texts, fmt.Sprintf("the container %s is cut off from the network %s, because %s; %s", w.Record.Name, w.Network, w.Reason, l.remedy(w)))
	}
	return texts
}

// remedy tells the user how to end a withdrawal.
func (l *Withdrawals) remedy(w *withdrawal) string {
	r := w.Record
	e := w.Port.Endpoint
	r.Engine = engineFor(r, e)
	fixed := slices.Contains(r.Fixed, w.Port.Segment)
	repeats := fixed || e.Driver != ports.Plugin && e.OwnsAddresses // a restart asks for the same address
	switch {
	case w.Port.Starting():
		return "its engine is still starting it, and 'weave status' then says what to do"
	case e.ID == "" && w.Port.Segment != 0:
		return fmt.Sprintf("run 'weave attach --network %d ADDRESS/LENGTH %s' with a free address", w.Port.Segment, r.Name)
	case e.ID == "" && r.Places.Chosen():
		return fmt.Sprintf("run 'weave attach ADDRESS/LENGTH %s' with a free address", r.Name)
	case e.ID == "" && r.Engine == "":
		return "run 'weave attach " + r.Name + "'"
	case e.ID == "" || l.hasNetwork(w) && (!repeats || w.Reset && !l.addressTaken(w)):
		return "run " + l.Engines.RestartCommand(r.Engine, r.Name, l.Residents.In(w.Port.Target))
	case fixed && l.hasNetwork(w):
		return replaceFixed(r.Name) + textSharedNames
	case downCommand(r) != "":
		return "run '" + downCommand(r) + "'" + textSharedNames
	}
	return "remove " + r.Name + " and that network" + textSharedNames
}

// textSharedNames follows the advice to remove a container. Its successor may answer requests that are meant for the network's containers.
const textSharedNames = "; containers that are created anew share their names with those of other hosts"

// replaceFixed is the remedy for a container whose fixed address is in use. A restart would fail and leave it stopped.
func replaceFixed(name string) string {
	return "remove " + name + ", and create it again with another address"
}

// addressTaken reports whether an interface on any host has an address of a withdrawal.
func (l *Withdrawals) addressTaken(w *withdrawal) bool {
	had := ports.Addrs(w.Port.Addresses)
	for _, entry := range l.Directory().Entries {
		for _, i := range entry.Interfaces {
			if entry.ID != w.Port.OwnerID() && slices.ContainsFunc(i.Addresses, func(p netip.Prefix) bool { return slices.Contains(had, p.Addr()) }) {
				return true
			}
		}
	}
	return false
}

// hasNetwork reports whether containers can still start in the engine's network of a withdrawn endpoint.
func (l *Withdrawals) hasNetwork(w *withdrawal) bool {
	all := l.Networks.List()
	subnet := l.Cfg.Addresses.DefaultSubnet
	if n := all.Find(w.Network); n != nil {
		subnet = n.Subnet
	} else if w.Network != networks.Default { // after a reset its engine creates it again, unless another has the subnet
		return w.Reset && !slices.ContainsFunc(all, func(n networks.Network) bool {
			return n.Segment != 0 && slices.ContainsFunc(w.Port.Addresses, n.Subnet.Overlaps)
		})
	}
	return runtime.InSubnet(w.Port.Addresses, subnet).IsValid()
}

// StopCommand returns the command with which a user takes an interface off its network.
func (l *Withdrawals) StopCommand(i api.Interface) string {
	r, _ := l.Records.Get(i.ID)
	p, _ := l.Ports.Endpoint(i.ID)
	for _, p = range l.Ports.Of(i.ID) {
		r.Engine = engineFor(r, p.Endpoint)
	}
	switch down := downCommand(r); {
	case p.Starting() && r.Name == "":
		return "# a container is still starting; the next join names it"
	case down != "":
		return down
	case r.Engine != "":
		return r.Engine + " stop " + r.Name
	}
	words := []string{"weave detach"}
	if i.Segment != 0 {
		words = append(words, fmt.Sprint("--network ", i.Segment))
	}
	words = append(words, api.Texts(runtime.Remove(i.Addresses, l.Cfg.Addresses.Beside(i.Addresses)))...)
	return strings.Join(append(words, cmp.Or(p.Target.Text, i.Name)), " ")
}

// engineFor returns the engine of a container with an endpoint, or "". The records of a plugin's containers have none.
func engineFor(r inventory.Record, e ports.Endpoint) string {
	for _, kind := range config.Engines {
		if kind.PluginOwner != "" && kind.PluginOwner == e.Reply.Owner {
			return kind.Name
		}
	}
	return r.Engine
}

// downCommand returns the command that removes a container's Compose project, or "".
func downCommand(r inventory.Record) string {
	project, _, composed := strings.Cut(runtime.Container{Labels: r.Labels}.Service(), "/")
	for _, kind := range config.Engines {
		if composed && kind.Name == r.Engine && kind.ProjectDown != "" {
			return fmt.Sprintf(kind.ProjectDown, project)
		}
	}
	return ""
}
