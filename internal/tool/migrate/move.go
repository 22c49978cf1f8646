package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/wait"
)

// move takes the host over.
func (m *migration) move(ctx context.Context) error {
	if m.j.Phase == moved || m.j.Phase == returning && m.j.Imported { // Run has completed a return unless the router is broken
		if m.printf("This host has moved to weave."); m.Running(ctx) {
			return nil
		}
		return m.perform(ctx, step{"Launch weave again", m.resume})
	}
	wasGateway := m.j.Phase == bridging
	var steps []step
	if _, err := m.j.Router.report(ctx); m.j.Phase == moving && err != nil {
		m.printf("An earlier move was interrupted.")
	} else {
		if found, err := m.survey(ctx); !found {
			return err
		}
		if err := m.planPeers(ctx); err != nil {
			return err
		}
		if steps, err = m.planSpace(ctx); err != nil {
			return err
		}
		steps = append(append(steps, m.planUnits()...), step{"Save Weave Net's addresses and names", m.save})
	}
	settle := func() {}
	args := m.moveArgs()
	steps = append(steps,
		step{"Stop Weave Net, and keep Docker from starting it", func(ctx context.Context) (err error) {
			if err := m.stopWeave(ctx); err != nil {
				return err
			}
			settle, err = m.stopRouter(ctx)
			return err
		}},
		step{"Take over: weave launch " + shellWords(args), func(ctx context.Context) error { return m.takeOver(ctx, args) }},
		step{"Remove Weave Net's firewall rules", func(context.Context) error {
			if err := removeRules(m.j.Snapshot.Router.Port); err != nil {
				m.Warn("cannot remove Weave Net's firewall rules: %v; 'weave migrate --finish' tries again", err)
			}
			return nil
		}})
	if m.j.Gateway.known() && len(m.j.Snapshot.Others) > 1 {
		steps = append(steps, step{"Make Weave Net's other hosts renew their routes", m.renewRoutes})
	}
	err := m.perform(ctx, steps...)
	if err == nil && !m.DryRun {
		err = m.j.enter(moved)
	}
	switch settle(); {
	case err != nil && m.j.Phase == moving && (m.j.Snapshot.Saved || m.broken != nil):
		return fmt.Errorf("%w\nWeave Net cannot run, so the host does not return. Correct this, and run 'weave migrate' again", err)
	case err != nil && m.j.Phase == moving:
		return m.undoMove(context.WithoutCancel(ctx), err, wasGateway)
	case err == nil && !m.DryRun:
		for _, text := range m.j.Failures {
			m.Warn("%s", text)
		}
		next := "'weave migrate --back' returns it, until you run 'weave migrate --finish'."
		if m.j.Snapshot.Saved {
			next = "When all hosts have moved, run 'weave migrate --finish'."
		}
		m.printf("This host has moved to weave. %s", next)
	}
	return err
}

// undoMove returns the host after a move has failed.
func (m *migration) undoMove(ctx context.Context, cause error, wasGateway bool) error {
	m.printf("The move has failed. The host returns to Weave Net:")
	err := m.perform(ctx, m.backSteps()...)
	if err == nil && wasGateway {
		err = m.becomeGateway(ctx)
	}
	if err != nil {
		return errors.Join(cause, err, errInterrupted)
	}
	return fmt.Errorf("%w\nThis host is on Weave Net again", cause)
}

// planPeers chooses the hosts to dial besides Weave Net's targets, and warns if the move cuts this host off.
func (m *migration) planPeers(ctx context.Context) error {
	s := m.j.Snapshot
	if m.j.Gateway.known() {
		m.j.Peers = meetingPoints([]hostAt{m.j.Gateway})
		return nil
	}
	moved := m.weavePeers(ctx)
	if hosts := slices.Concat(moved, s.Others); len(hosts) > 0 {
		m.j.Peers = meetingPoints(hosts)
	}
	left := listShares(without(s.hosts(), moved...), s.entries())
	switch {
	case left == "":
		return nil
	case m.j.Phase == bridging:
		return m.confirm("the gateway should move last. These hosts are on Weave Net or down, and are cut off until they move too: %s", left)
	case len(s.Others) == 0: // it is cut off already
		m.printf("Weave Net reaches no other host. weave will connect to those that have moved; for a gateway, run 'weave connect GATEWAY:%d'.", s.gatewayPort())
		return nil
	}
	return m.confirm("no gateway answers at TCP port %d, so this host is cut off from these until they move too: %s\n"+
		"To move hosts one by one, first run 'weave migrate --gateway' on one of them", s.gatewayPort(), left)
}

// moveArgs returns the arguments of the launch that takes the host over.
func (m *migration) moveArgs() []string {
	s := m.j.Snapshot
	args, peers := m.options.launchArgs(s, false), slices.Clone(s.Router.Targets)
	if m.Docker != config.DefaultDocker {
		args = append(args, "--docker-api="+m.Docker)
	}
	if m.options.get("no-discovery") != "true" {
		peers = append(peers, m.j.Peers...)
	}
	if m.j.Gateway.known() {
		peers = append(peers, s.gatewayAt(m.j.Gateway))
	}
	slices.Sort(peers)
	return append(args, slices.Compact(peers)...)
}

// save takes the last snapshot and begins the move.
func (m *migration) save(ctx context.Context) (err error) {
	if err := m.old.makeSpare(ctx, nil, nil); err != nil {
		return err
	}
	j := *m.j
	if s := j.Snapshot; s.IPAM != nil && len(s.IPAM.Entries) == 0 && !s.Saved { // otherwise each network would divide the range for itself
		if err := j.Router.call(ctx, http.MethodGet, "/ring", nil); err != nil {
			return fmt.Errorf("the hosts of Weave Net have not divided their addresses: connect most of them, and repeat this command (%w)", err)
		}
	}
	if j.Gateway.known() {
		giveNotice(ctx, j.Router, j.Snapshot)
	}
	if j.Phase != moving {
		j.Restart = string(m.old.HostConfig.RestartPolicy.Name)
	}
	if j.Snapshot, err = m.snapshot(ctx); err != nil {
		return err
	}
	j.Snapshot.Others = m.j.Snapshot.Others // some may have moved meanwhile
	j.Imported, j.Failures = false, nil
	if err = m.Dirs.Prepare(); err == nil {
		err = j.enter(moving)
	}
	if err == nil {
		m.j = &j
	}
	return m.Dirs.Explain(err)
}

// stopRouter ends Weave Net for good. See installation.kill for settle.
func (m *migration) stopRouter(ctx context.Context) (settle func(), err error) {
	if err := m.old.setRestart(ctx, "no"); err != nil {
		return func() {}, err
	}
	var last netip.Addr
	if len(m.j.Snapshot.Others) > 1 {
		last = m.j.Gateway.Addr
	}
	if settle, err = m.old.kill(ctx, last); err == nil {
		err = unplug()
	}
	return settle, err
}

// takeOver launches the daemon that imports the snapshot, and waits until it reaches the gateway.
func (m *migration) takeOver(ctx context.Context, args []string) error {
	err := m.reload()
	if err == nil && !m.j.Imported {
		err = forgetContainers(m.Dirs.State)
	}
	if err == nil {
		err = errors.Join(m.launch(args...), m.reload())
	}
	if err != nil || !m.j.Gateway.known() {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, gatewayTimeout)
	defer cancel()
	if !wait.Until(ctx, pollInterval, func() bool { return len(m.weavePeers(ctx)) > 0 }) {
		return fmt.Errorf("weave cannot connect to the gateway at %s: see 'weave log' here, and 'weave status' there", m.j.Snapshot.gatewayAt(m.j.Gateway))
	}
	return nil
}

// renewRoutes changes Weave Net's topology; see installation.visit. A failure is only a warning, because most moves do not need that.
func (m *migration) renewRoutes(ctx context.Context) error {
	target := netip.AddrPortFrom(m.j.Gateway.Addr, uint16(m.j.Snapshot.Router.Port))
	if err := m.old.visit(ctx, target.String(), m.options.get("password")); err != nil {
		m.Warn("%v. If a host on Weave Net does not reach this one, move it too, or run 'docker restart weave' there", err)
	}
	return nil
}

// reload reads what the daemon has added to the journal.
func (m *migration) reload() error {
	j, err := readJournal(m.Dirs.State)
	if err == nil {
		m.j.Imported, m.j.Failures = j.Imported, j.Failures
	}
	return err
}

// resume launches weave as it last ran on a host that has moved.
func (m *migration) resume(ctx context.Context) error {
	settle, err := m.stopRouter(ctx)
	if settle(); err == nil {
		err = m.j.enter(moved)
	}
	if err != nil {
		return err
	}
	return m.launch("--resume")
}

// becomeGateway launches weave beside Weave Net.
func (m *migration) becomeGateway(ctx context.Context) error {
	switch {
	case m.j.Phase == moved || m.j.Phase == moving:
		return errors.New("this host has left Weave Net: 'weave migrate --back --gateway' makes it the gateway")
	case m.j.Phase == bridging && m.Running(ctx) && m.Dirs.Marked():
		m.printf("This host is the gateway.")
		return nil
	}
	if found, err := m.survey(ctx); !found {
		return err
	}
	s := m.j.Snapshot
	if g := m.j.Gateway; g.known() {
		return fmt.Errorf("%s is the gateway already, and frames would circle between two: run 'weave migrate' here", g.Nickname)
	}
	args := m.options.launchArgs(s, true)
	for _, addr := range m.j.Peers { // from before a return
		args = append(args, net.JoinHostPort(addr, strconv.Itoa(s.Router.Port)))
	}
	steps, err := m.planSpace(ctx) // the last hosts on Weave Net borrow from the gateway
	if err != nil {
		return err
	}
	if steps = append(steps, m.planUnits()...); !captures() {
		steps = append(steps, step{"Restart Weave Net without fastdp, which pauses this host's traffic for some seconds", m.dropFastdp})
	}
	err = m.perform(ctx, append(steps, step{"Join both networks: weave launch " + shellWords(args), func(ctx context.Context) error {
		if err := errors.Join(m.Dirs.Prepare(), m.stopWeave(ctx), forgetContainers(m.Dirs.State)); err != nil {
			return err
		}
		if err := m.j.enter(bridging); err != nil {
			return err
		}
		if err := m.launch(args...); err != nil {
			return errors.Join(err, m.withdraw(ctx))
		}
		return nil
	}})...)
	if err == nil && !m.DryRun {
		next := "weave migrate"
		if m.Back {
			next += " --back"
		}
		m.printf("This host is the gateway. The others must reach it at TCP port %d and UDP ports %[1]d to %d.\n"+
			"Run '%s' on each of them, and here last.", s.gatewayPort(), s.gatewayPort()+2, next)
	}
	return err
}

// dropFastdp restarts the router so that it captures frames. With fastdp it would not notice for up to 20 minutes that a remote container is
// now behind its own bridge. The restart counts as a return, which the next command completes after an interruption.
func (m *migration) dropFastdp(ctx context.Context) error {
	m.j.Restart, m.j.Imported = string(m.old.HostConfig.RestartPolicy.Name), false
	if err := cmp.Or(m.Dirs.Prepare(), m.j.enter(returning)); err != nil {
		return err
	}
	if err := m.old.dropFastdp(ctx); err != nil {
		return err
	}
	return m.restoreRouter(ctx)
}

var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// shellWords returns arguments as they are typed.
func shellWords(args []string) string {
	words := slices.Clone(args)
	for i, w := range words {
		if !plainWord.MatchString(w) {
			words[i] = "'" + strings.ReplaceAll(w, "'", `'\''`) + "'"
		}
	}
	return strings.Join(words, " ")
}
