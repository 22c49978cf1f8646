package containers

import (
	"cmp"
	"fmt"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/runtime"
)

// StopCommand returns the command with which a user takes an interface off its network.
func (cs *Containers) StopCommand(i api.Interface) string {
	r, _ := cs.recordOf(i.ID)
	p, _ := cs.Ports.Endpoint(i.ID)
	for _, p = range cs.Ports.Of(i.ID) {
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
	words = append(words, api.Texts(runtime.Remove(i.Addresses, cs.Cfg.Addresses.Beside(i.Addresses)))...)
	return strings.Join(append(words, cmp.Or(p.Target.Text, i.Name)), " ")
}

// engineFor returns the engine of a container with an endpoint, or "". The records of a plugin's containers have none.
func engineFor(r record, e ports.Endpoint) string {
	for _, kind := range config.Engines {
		if kind.PluginOwner != "" && kind.PluginOwner == e.Reply.Owner {
			return kind.Name
		}
	}
	return r.Engine
}

// downCommand returns the command that removes a container's Compose project, or "".
func downCommand(r record) string {
	project, _, composed := strings.Cut(runtime.Container{Labels: r.Labels}.Service(), "/")
	for _, kind := range config.Engines {
		if composed && kind.Name == r.Engine && kind.ProjectDown != "" {
			return fmt.Sprintf(kind.ProjectDown, project)
		}
	}
	return ""
}
