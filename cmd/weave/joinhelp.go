package main

import (
	"context"
	"os/exec"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
)

// The lines with which launch ends.
const (
	joinByNetwork = "Containers join with: podman run --network weave ..."
	joinByLabel   = "Containers join with: podman run --label weave=true ..."
	joinByDriver  = "Containers join with: docker run --network weave ..."
	joinByProxy   = "Containers join with: eval $(weave env); docker run ..."
	joinBySetup   = "Podman's containers cannot join yet: run 'weave setup-podman', or launch with --runtime=podman"
)

// prepareEngines sets Podman up if the launch asks for that, and says for each engine how its containers join. The daemon must be running.
//
// unit is true under a service manager. Podman's network is then created without a podman command: the first one after a boot
// initializes Podman's state and a user's namespace, which must not happen under the unit's restrictions.
func (inv *invocation) prepareEngines(ctx context.Context, cfg config.Config, report api.Report, unit bool) {
	subnet := ""
	if report.IPAM != nil {
		subnet = report.IPAM.DefaultSubnet
	}
	docker := dockerLine(cfg, report)
	for _, line := range []string{inv.podmanLine(ctx, cfg.Engines, subnet, unit, docker == ""), docker} {
		if line != "" {
			inv.say(line)
		}
	}
}

// podmanLine returns how Podman's containers join, or "". It sets Podman up only if --runtime names it, or if it is set up for this daemon
// already. Otherwise it changes nothing, and returns a hint if hint is set and a user is watching.
func (inv *invocation) podmanLine(ctx context.Context, engines config.EngineConfig, subnet string, unit, hint bool) string {
	if engines.Endpoint(config.EnginePodman) == "" {
		return ""
	}
	s, err := inv.findPodmanSetup()
	switch {
	case err != nil && !engines.Auto:
		inv.warn("Podman is not set up for this weave: %v", err)
	case !engines.Auto, s.ours && s.hooked && !s.byHand:
		return inv.preparePodman(ctx, s, subnet, unit)
	case s.ours && s.byHand:
		return joinByLabel
	case hint && isTerminal(inv.stderr):
		if _, err := exec.LookPath("podman"); err == nil {
			return joinBySetup
		}
	}
	return ""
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
