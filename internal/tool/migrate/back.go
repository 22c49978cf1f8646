package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/moby/moby/api/types/container"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/node/drivers/docker"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/resolvconf"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/runtime/shim"
)

// back returns the host to Weave Net.
func (m *migration) back(ctx context.Context) error {
	if m.j.Phase == untouched || m.j.Phase == returned {
		m.printf("This host is on Weave Net.")
		if report, err := m.j.Router.report(ctx); err == nil && !m.DryRun { // a move may have ended right after its notice
			return errors.Join(m.old.removeOthers(ctx, spareName, visitorName), removeAuxiliary(ctx, m.j.Router, report.Router.Name), m.restoreUnits(ctx))
		}
		return nil
	}
	if err := m.checkReturn(ctx); err != nil {
		return err
	}
	steps := m.backSteps()
	if m.j.Phase == bridging {
		steps = []step{{"Stop weave", m.stopWeave}, steps[len(steps)-1]}
	}
	err := m.perform(ctx, steps...)
	if _, down := m.j.Router.report(context.WithoutCancel(ctx)); err != nil && down != nil && m.j.Imported {
		m.printf("The return has failed. The host stays with weave:")
		return errors.Join(err, m.perform(ctx, step{"Launch weave again", m.resume}))
	}
	if err == nil && !m.DryRun {
		if m.printf("This host is on Weave Net again."); m.old.fastdpDropped() && len(findUnits(unitDir)) == 0 { // a unit replaces the container at boot
			m.printf("Its container has the option --no-fastdp. To drop that, run Weave Net's 'stop' and 'docker rm weave', reboot, and launch it.")
		}
	}
	return err
}

// checkReturn refuses a return that would harm containers, and warns of one that cuts the host off. It checks less if weave does not answer.
func (m *migration) checkReturn(ctx context.Context) (err error) {
	if m.broken != nil && m.j.Phase != bridging {
		return fmt.Errorf("this host cannot return, because Weave Net cannot run: %w.\n"+
			"Stay with weave, or first lower DOCKER_MIN_API_VERSION for dockerd or install an older Docker", m.broken)
	}
	if m.j.Crashes && m.j.Phase == moved {
		return errors.New("this host cannot return, because Weave Net could not run before the move: see 'docker logs weave'")
	}
	if err := m.checkBorrowed(ctx); err != nil {
		return err
	}
	asking, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	report, running := m.Report(asking)
	if !running {
		return nil
	}
	s := m.j.Snapshot
	if report.IPAM != nil && len(s.lent(report.IPAM.Entries)) > maxLent {
		return errors.New("this host has passed a block of its addresses to another host, and Weave Net would give them out again: " +
			"see 'weave status ipam'. If that host leaves the network, run 'weave stop' here and repeat this command")
	}
	if err := m.checkNetworks(ctx, report); err != nil {
		return err
	}
	if report.Policy != nil {
		if err := m.confirm("Weave Net does not enforce weave's policy"); err != nil {
			return err
		}
	}
	others := otherHosts(report.Router.Name, report.Router.Peers)
	m.j.Peers = meetingPoints(others)
	switch m.j.Gateway, err = s.findGateway(ctx, others); {
	case err != nil || len(others) == 0:
		return err
	case m.Gateway && m.j.Gateway.known():
		return fmt.Errorf("%s is the gateway already: leave out --gateway", m.j.Gateway.Nickname)
	case m.Gateway || m.j.Gateway.known():
		return nil
	}
	return m.confirm("without a gateway, this host is cut off from these until they return too: %s\n"+
		"With 'weave migrate --back --gateway' it stays connected", listHosts(others))
}

// checkBorrowed returns an error if addresses are in use that belong to other hosts in Weave Net, which would add a second to each.
func (m *migration) checkBorrowed(ctx context.Context) error {
	if m.j.Phase != moved {
		return nil
	}
	all, err := findStations()
	if err != nil {
		return err
	}
	defer all.close()
	var remedies []string
	for _, p := range all.exposed() {
		if m.j.Snapshot.borrowed(p) {
			remedies = append(remedies, "weave hide "+p.String())
		}
	}
	containers, err := m.engine.List(ctx)
	for _, c := range containers {
		if slices.ContainsFunc(all.of(c), func(s station) bool { return slices.ContainsFunc(s.addresses, m.j.Snapshot.borrowed) }) {
			remedies = append(remedies, "docker stop "+c.Name)
		}
	}
	if len(remedies) > 0 {
		return fmt.Errorf("this host uses addresses that belong to other hosts in Weave Net. Give them up, and get new ones after the return:\n%s",
			strings.Join(remedies, "\n"))
	}
	return err
}

// checkNetworks returns an error if containers use networks that weave has created, which Weave Net's driver cannot serve.
func (m *migration) checkNetworks(ctx context.Context, report api.Report) error {
	all, err := m.engine.Networks(ctx, "")
	for _, n := range all {
		if slices.ContainsFunc(report.Networks, func(s api.NetworkStatus) bool { return s.Name == n.Name }) && slices.Contains(m.plugin().Drivers, n.Driver) {
			if users, _ := m.engine.NetworkUsers(ctx, n.ID); len(users) > 0 {
				return fmt.Errorf("the network %s was created under weave, and Weave Net cannot serve it: first remove the containers %v", n.Name, users)
			}
		}
	}
	return err
}

// plugin returns the drivers that both daemons offer to Docker.
func (m *migration) plugin() (cfg config.PluginConfig) {
	cfg.AddSockets(cmp.Or(m.options.get("plugin-mesh-socket"), config.DefaultPluginMeshSocket), cmp.Or(m.options.get("plugin-socket"), config.DefaultPluginSocket))
	return cfg
}

// backSteps returns the steps of a return. weave can resume until the last one.
func (m *migration) backSteps() []step {
	return []step{
		{"Stop weave", m.leaveWeave},
		{"Start Weave Net, and give it the addresses and names", m.restoreRouter},
		{"Remove weave's interfaces and firewall rules", m.withdraw},
	}
}

// leaveWeave stops the daemon, saves its names and addresses, and frees the sockets that Weave Net needs.
func (m *migration) leaveWeave(ctx context.Context) error {
	if m.j.Gateway.known() {
		giveNotice(ctx, daemonCatalogue{m.Client()}, m.j.Snapshot)
	}
	_, down := m.j.Router.report(ctx)
	if err := errors.Join(m.EndFront(ctx), m.stopWeave(ctx), m.reload()); err != nil {
		return err
	}
	if m.j.Imported {
		if err := withState(m.Dirs.State, m.j.Snapshot.update); err != nil {
			m.Warn("cannot read weave's state (%v); Weave Net gets the names that it had before the move", err)
		}
	}
	if down != nil {
		docker.EndStandIn(m.plugin())
	}
	return errors.Join(m.j.enter(returning), m.withBridge(func(h *netlink.Host) error {
		h.RemoveFast()
		return nil
	}))
}

func (m *migration) withBridge(use func(*netlink.Host) error) error {
	paths := config.Paths{Run: m.Dirs.Run}
	h, err := netlink.Open(netlink.Config{Uplink: dataplane.TapName, Tunnels: paths.Tunnels(), Segments: paths.Segments()}, nil)
	if err != nil {
		return err
	}
	defer h.Close()
	return use(h)
}

// restoreRouter starts Weave Net and brings it up to date.
func (m *migration) restoreRouter(ctx context.Context) error {
	r, s := m.j.Router, m.j.Snapshot
	all, err := findStations()
	if err != nil {
		return err
	}
	defer all.close()
	if err := errors.Join(finishFrames(), m.old.start(ctx, r), finishFrames()); err != nil { // after a reboot, the router creates the uplink
		return err
	}
	defer wait.Alongside(ctx, func(context.Context) {
		if m.j.Gateway.known() {
			m.awaitRouterPeers(ctx)
			all.announce(ctx)
		}
	})()
	var errs []error
	if m.old.State.Status == container.StateCreated { // a copy lacks the targets of `weave connect`, and the others would dial it only after a delay
		peers := url.Values{"peer": append(meetingPoints(s.Others), s.Router.Targets...)}
		_ = r.call(ctx, http.MethodPost, "/connect?"+peers.Encode(), nil) // a target's name need not resolve
	}
	if s.IPAM != nil && m.j.Imported {
		errs = append(errs, restoreAllocations(ctx, r, s.Allocations, all))
	}
	for i := 0; s.DNS != nil && i < len(s.Names); i++ {
		errs = append(errs, r.add(ctx, s.Names[i].Owner, s.Names[i].binding))
	}
	if err := errors.Join(errs...); err != nil {
		m.Warn("Weave Net lacks some addresses or names: %v", err)
	}
	return m.old.setRestart(ctx, m.j.Restart)
}

// restoreAllocations makes the router's allocations those in want. It frees no address that is in use without claiming it again.
func restoreAllocations(ctx context.Context, r router, want []allocation, all stations) error {
	had, err := r.allocations(ctx)
	for _, a := range had {
		used := slices.ContainsFunc(all, func(s station) bool { return slices.Contains(s.addresses, a.Address) })
		at := slices.IndexFunc(want, func(w allocation) bool { return w.Address.Addr() == a.Address.Addr() })
		if at < 0 && !used || at >= 0 && want[at].Owner != a.Owner {
			err = errors.Join(err, r.free(ctx, a))
		}
	}
	for _, a := range want {
		if !slices.Contains(had, a) {
			err = errors.Join(err, r.claim(ctx, a))
		}
	}
	return err
}

// withdraw removes what weave has added to a host on which Weave Net runs.
func (m *migration) withdraw(ctx context.Context) error {
	m.j.Imported = false
	if err := m.j.enter(m.j.Phase); err != nil {
		return err
	}
	all, err := findStations()
	if err != nil {
		return err
	}
	defer all.close()
	_ = removeAuxiliary(ctx, m.j.Router, m.j.Snapshot.Router.Name) // a router that is down has lost them
	addresses, _ := config.ParseAddressFlags(config.AddressFlags{Range: m.options.get("ipalloc-range")})
	containers, err := m.engine.List(ctx)
	errs := []error{err, m.old.removeOthers(ctx, spareName, visitorName), m.withBridge((*netlink.Host).Withdraw), all.strip(addresses.V6), shim.Release(m.Dirs.State)}
	for _, c := range containers {
		for _, s := range all.of(c) {
			if e, leased := s.endpoint(c); leased { // Weave Net finds the other ports by their index
				errs = append(errs, s.rename(oldLeasedPort(e)))
			} else if names := m.j.Snapshot.DNS; names != nil && c.Shimmed() && m.options.get("without-dns") != "true" {
				errs = append(errs, addNameServer(c.ResolvPath, names.Address))
			}
		}
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if err := m.j.enter(returned); err != nil {
		return err
	}
	return m.restoreUnits(ctx)
}

// addNameServer puts Weave Net's name server first in the resolv.conf of a container that weave's proxy has created. weave has intercepted
// its queries instead. A container that asks Docker's own server keeps that, for the names of its other networks.
func addNameServer(path, address string) error {
	at, err := netip.ParseAddrPort(address)
	text := fileutil.Text(path)
	if servers := resolvconf.Parse(text).Servers; err != nil || text == "" || at.Addr().IsUnspecified() ||
		slices.Contains(servers, at.Addr()) || slices.Contains(servers, netip.MustParseAddr("127.0.0.11")) {
		return nil
	}
	return os.WriteFile(path, []byte("nameserver "+at.Addr().String()+"\n"+text), 0o644) // in place, because it is mounted
}
