package migrate

import (
	"cmp"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/node/config"
	addon "weave.example/weave/internal/platform/kubernetes"
	"weave.example/weave/internal/util/fileutil"
)

// finish removes what is left of Weave Net.
func (m *migration) finish(ctx context.Context) error {
	switch obstacle := Obstacle(ctx, m.Dirs, m.Docker); {
	case errors.Is(obstacle, errStopped) && m.old != nil:
		return errors.New("this host has not moved, and would lose its addresses: run 'weave migrate'. To discard them, first run 'docker rm weave'")
	case errors.Is(obstacle, errRunning), obstacle != nil && m.old != nil:
		return obstacle
	}
	j := m.j
	if j.Phase == moved {
		if err := m.checkAllMoved(ctx); err != nil {
			return err
		}
	}
	err := m.perform(ctx, append(m.planUnits(),
		step{"Remove the containers weave, weavedb and weavevolumes", func(ctx context.Context) error {
			return removeInstallation(ctx, m.engine, m.old)
		}},
		step{"Remove Weave Net's interfaces, firewall rules, unit and CNI plugin", func(ctx context.Context) error {
			port := cmp.Or(j.Snapshot.Router.Port, config.DefaultPort)
			if err := errors.Join(removeDevices(), removeRules(port), removePlugin(addon.CNIBinDir, addon.CNIConfDir), removeUnits(unitDir)); err != nil {
				return err
			}
			if j.Gateway.known() { // the connection stays, and a daemon that is down keeps a needless target
				c := m.Client()
				c.Warn = nil // if the target is gone already, the daemon suggests forgetting the host's proper one
				_ = client.Do(ctx, c, api.Forget, api.Targets{Peers: []string{j.Snapshot.gatewayAt(j.Gateway)}})
			}
			return fileutil.Remove(j.path)
		}})...)
	if err == nil && !m.DryRun {
		m.printf("Weave Net is removed. You can delete its script and its images.")
	}
	return err
}

// checkAllMoved warns of the gateway, and of each owner of addresses that weave does not reach.
func (m *migration) checkAllMoved(ctx context.Context) error {
	s, report := m.j.Snapshot, m.weaveReport(ctx)
	ring, peers := s.entries(), otherHosts(report.Router.Name, report.Router.Peers)
	if report.IPAM != nil {
		ring = report.IPAM.Entries
	}
	left := without(owners(ring), append(peers, hostAt{Name: s.Router.Name})...)
	if g, _ := s.findGateway(ctx, peers); g.known() {
		g.Nickname = "the gateway " + g.Nickname
		left = append(left, g)
	}
	if len(left) == 0 {
		return nil
	}
	return m.confirm("these hosts are still on Weave Net, or out of reach: %s\n"+
		"This host could no longer return to them. If one is gone for good, run 'weave rmpeer' for it after the last --finish", listShares(left, ring))
}

// removePlugin removes Weave Net's CNI plugin, and its configuration unless weave's plugin has taken its place.
func removePlugin(binDir, confDir string) error {
	const prefix = "weave-plugin-"
	var paths []string
	for _, name := range []string{"weave-ipam", "weave-net"} {
		link := filepath.Join(binDir, name)
		if to, _ := os.Readlink(link); strings.HasPrefix(filepath.Base(to), prefix) {
			paths = append(paths, filepath.Join(confDir, "10-weave.conflist"), link)
		}
	}
	programs, _ := filepath.Glob(filepath.Join(binDir, prefix+"*")) // Glob fails only for a bad pattern
	return fileutil.Remove(append(paths, programs...)...)
}
