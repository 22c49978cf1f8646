package launch

import (
	"context"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
)

// The lines that say how Docker's containers join.
const (
	joinByDriver = "Containers join with: docker run --network weave ..."
	joinByProxy  = "Containers join with: eval $(weave env); docker run ..."
)

// prepareEngines sets Podman up if the launch asks for that, and says for each engine how its containers join. The daemon must be running.
//
// unit is true under a service manager. Podman's network is then created without a podman command: the first one after a boot
// initializes Podman's state and a user's namespace, which must not happen under the unit's restrictions.
func (h *Host) prepareEngines(ctx context.Context, cfg config.Config, report api.Report, unit bool) {
	subnet := ""
	if report.IPAM != nil {
		subnet = report.IPAM.DefaultSubnet
	}
	docker := dockerLine(cfg, report)
	for _, line := range []string{h.Podman.Prepare(ctx, cfg.Engines, subnet, unit, docker == ""), docker} {
		if line != "" {
			h.Say(line)
		}
	}
}

// dockerLine returns how Docker's containers join, or "" if the daemon has neither found Docker nor been told to use it.
func dockerLine(cfg config.Config, report api.Report) string {
	proxied := report.Proxy != nil && len(report.Proxy.Addresses) > 0
	found := report.Runtime != nil && slices.ContainsFunc(report.Runtime.Engines, func(e api.Engine) bool { return e.Name == config.EngineDocker })
	switch {
	case (proxied || found) && len(cfg.Plugin.Sockets) > 0 && report.IPAM != nil:
		return joinByDriver
	case proxied:
		return joinByProxy
	}
	return ""
}
