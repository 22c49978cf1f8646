package docker

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

// dockersPrefix begins the names of the interfaces of Docker's own drivers, and so that of the outlet.
const dockersPrefix = "eth"

// prefixFor returns the prefix that gives an endpoint's interface the wanted name, or "". It declines eth0 beside another driver's network.
// The outlet would become eth1, and the start would fail if that network asks for this name, which Docker does not reveal.
func (d *Part) prefixFor(ctx context.Context, e ports.Endpoint) string {
	prefix := runtime.PrefixFor(e.Interface)
	if prefix == dockersPrefix && d.hasOtherDriver(ctx, e) {
		return ""
	}
	return prefix
}

// hasOtherDriver reports whether an endpoint's container is known to be in a network that is not weave's.
func (d *Part) hasOtherDriver(ctx context.Context, e ports.Endpoint) bool {
	if !d.engine.Connected() {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	starting, _ := d.client.Preview(ctx, e.Network, e.ID) // after an error of any of these, nothing is found
	all, _ := d.client.All(ctx)
	networks, _ := d.client.Networks(ctx, "")
	i := slices.IndexFunc(all, func(c runtime.Container) bool { return c.ID == starting.ID })
	return i >= 0 && slices.ContainsFunc(networks, func(n runtime.EngineNetwork) bool {
		_, in := endpointIn(all[i], n.Name)
		return in && !d.drives(n)
	})
}

// unmetOptions describes the options of Docker's networks and running containers that do not hold. It leaves out what the catalogue
// reports. Only Audit may call it.
func (d *Part) unmetOptions() (problems []string) {
	for _, n := range d.audit.networks {
		if !d.drives(n) {
			continue
		}
		options, _ := runtime.ParseNetworkOptions(n.Options, n.IPv6) // the log has the error
		for _, noted := range d.audit.running.Range {
			c := noted.(*runtime.Container)
			e, _ := endpointIn(*c, n.Name)
			if p, ours := d.Ports.Endpoint(e.ID); ours {
				problems = append(problems, misnamed(c.Name, n.Name, p, options.Prefix))
			}
		}
		if listed := d.Catalogue.List().Find(n.Name); listed != nil {
			n.Options = runtime.AddedOptions(n.Options, listed.Options)
		}
		problems = append(problems, runtime.OptionProblems(n)...)
	}
	problems = slices.DeleteFunc(problems, func(text string) bool { return text == "" })
	slices.Sort(problems)
	return problems
}

// misnamed explains why a port's interface lacks the wanted name or its network's prefix, or returns "".
func misnamed(container, network string, p ports.Port, prefix string) string {
	got := p.Target.Link
	wanted := p.Endpoint.Interface
	const digits = "0123456789"
	prefixed := prefix == "" || strings.TrimRight(got, digits) == strings.TrimRight(prefix, digits)
	if got == "" || got == wanted || wanted == "" && prefixed {
		return ""
	}
	has := fmt.Sprintf("the container %s has the interface %s in its network %s", container, got, network)
	switch {
	case wanted == "":
		return fmt.Sprintf("%s, whose prefix is %s; run 'docker restart %s'", has, prefix, container)
	case runtime.PrefixFor(wanted) == "":
		return fmt.Sprintf("%s, not %q, because Docker numbers a plugin's interfaces itself; choose a short, plain interface_name that ends in 0, such as lan0", has, wanted)
	}
	return fmt.Sprintf("%s, not %q; if it has further networks, choose an interface_name whose prefix none of them uses, and not eth0. "+
		"Otherwise run 'docker restart %s'", has, wanted, container)
}
