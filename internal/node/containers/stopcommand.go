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
	case p.Endpoint.Driver == ports.Docker && r.Name == "":
		return "# Docker is still starting a container; the next join names it"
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

// engineFor returns the engine of a container with an endpoint, or "". The records of Podman's plugin have none.
func engineFor(r record, e ports.Endpoint) string {
	if e.Reply.Owner == api.OwnerPodman {
		return config.EnginePodman
	}
	return r.Engine
}

// downCommand returns the command that removes a container's Compose project, or "". Podman's would need the project's file or its service.
func downCommand(r record) string {
	project, _, composed := strings.Cut(runtime.Container{Labels: r.Labels}.Service(), "/")
	if !composed || r.Engine != config.EngineDocker {
		return ""
	}
	return "docker compose -p " + project + " down"
}
