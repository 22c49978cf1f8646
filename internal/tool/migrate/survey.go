package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"

	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
)

// survey reads Weave Net into the journal, without saving that, and prints what it found. It starts a stopped router, except in a dry run.
func (m *migration) survey(ctx context.Context) (found bool, err error) {
	if m.j.Phase == untouched && m.Running(ctx) {
		return false, errors.New("weave runs on this host already: 'weave migrate --finish' removes what is left of Weave Net")
	}
	m.j.Crashes = false
	if _, err := m.j.Router.report(ctx); err != nil {
		if m.j.Phase == untouched && m.Dirs.Launched() && !m.old.State.Running {
			return false, errors.New("weave has run on this host, so the state of the stopped Weave Net may be outdated. " +
				"'weave migrate --finish' removes it. To take it over all the same, first run 'docker start weave'")
		}
		if m.broken == nil {
			m.broken = m.wakeRouter(ctx)
			m.j.Crashes = m.broken != nil
		}
		if m.broken == nil && m.DryRun {
			return false, nil
		}
	}
	if m.broken != nil && m.Gateway {
		return false, fmt.Errorf("this host cannot be the gateway, because Weave Net cannot run: %w.\nChoose another host, or run 'weave migrate' on all", m.broken)
	}
	s, err := m.snapshot(ctx)
	if err != nil {
		return false, err
	}
	if s.Router.Encryption && m.options.get("password") == "" {
		return false, errors.New("cannot find Weave Net's password in its container: launch Weave Net with WEAVE_PASSWORD")
	}
	m.j.Snapshot = s
	if m.j.Gateway, err = s.findGateway(ctx, s.candidates(ctx)); err == nil {
		err = m.printSurvey(ctx)
	}
	return err == nil, err
}

// wakeRouter starts a router that does not answer. It returns the reason if that cannot run.
func (m *migration) wakeRouter(ctx context.Context) error {
	if m.old.State.Restarting {
		return errors.New("its container keeps restarting; 'docker logs weave' says why")
	}
	m.printf("Weave Net is stopped.")
	return m.perform(ctx, step{"Start Weave Net to read its state, as 'docker start weave' does", func(ctx context.Context) error {
		err := m.old.start(ctx, m.j.Router)
		if err == nil {
			m.awaitRouterPeers(ctx)
		}
		return err
	}})
}

// snapshot asks the router, or reads its file if it cannot run.
func (m *migration) snapshot(ctx context.Context) (snapshot, error) {
	if m.broken == nil {
		s, err := takeSnapshot(ctx, m.j.Router)
		if err != nil {
			err = fmt.Errorf("%w; see 'docker logs weave'", err)
		}
		return s, err
	}
	s, err := readSnapshot(m.old.hostPath(cmp.Or(m.options.get("db-prefix"), "/weavedb/weave")+"data.db"), m.options)
	if s.Version = m.old.release(); err != nil {
		return s, err
	}
	return s.complete()
}

// candidates returns the hosts that may be the gateway. A router that cannot run knows only its targets.
func (s snapshot) candidates(ctx context.Context) (all []hostAt) {
	if !s.Saved {
		return s.Others
	}
	for _, target := range s.Router.Targets {
		host, _, _ := strings.Cut(target, ":")
		addrs, _ := net.DefaultResolver.LookupNetIP(ctx, "ip4", host) // weave reports a target that does not resolve
		if len(addrs) == 0 {
			continue
		}
		if a := addrs[0].Unmap(); !launch.HasAddress(a) && !slices.ContainsFunc(all, func(h hostAt) bool { return h.Addr == a }) {
			all = append(all, hostAt{Nickname: host, Addr: a})
		}
	}
	return all
}

// awaitRouterPeers gives a router that has just started some time to connect.
func (m *migration) awaitRouterPeers(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	wait.Until(ctx, pollInterval, func() bool {
		report, _ := m.j.Router.report(ctx)
		return len(report.Router.Peers) > 1
	})
}

// printSurvey prints the hosts, containers and names that Weave Net has.
func (m *migration) printSurvey(ctx context.Context) error {
	s := m.j.Snapshot
	all, err := findStations()
	if err != nil {
		return err
	}
	defer all.close()
	containers, err := findContainers(ctx, m.engine, s)
	if err != nil {
		return err
	}
	verb := "runs"
	if s.Saved {
		verb = "ran"
		m.printf("Weave Net cannot run: %v. weave takes over from its saved state.", m.broken)
	}
	m.printf("Weave Net %s %s as %s(%s), %s a password.", s.Version, verb, s.Router.Name, s.Router.NickName, map[bool]string{true: "with", false: "without"}[s.Router.Encryption])
	line := func(label, text string) {
		if text != "" {
			m.printf("  %-12s %s", label, text)
		}
	}
	words := func(list any) string { return strings.Trim(fmt.Sprint(list), "[]") }
	line("other hosts", listHosts(s.Others))
	line("other owners", listShares(without(s.hosts(), s.Others...), s.entries()))
	line("gateway", m.j.Gateway.Nickname)
	line("exposed", words(s.exposed(all)))
	unknown := len(all) - 1
	slices.SortFunc(containers, func(a, b runtime.Container) int { return strings.Compare(a.Name, b.Name) })
	for _, c := range containers {
		if !c.Running {
			line("stopped", c.Name+" "+words(s.addressesOf(c.ID)))
		} else if had := s.addressesOf(c.ID); len(had) > 0 && len(all.of(c)) == 0 {
			line("detached", c.Name+" "+words(had))
		}
		for _, st := range all.of(c) {
			text := c.Name + " " + words(st.addresses)
			if e, leased := st.endpoint(c); leased {
				text += " in the network " + e.Network
			}
			line("container", text)
			unknown--
		}
	}
	var names []string
	for _, e := range s.Names {
		names = append(names, e.Name)
	}
	line("names", words(slices.Compact(names)))
	if s.Saved && s.DNS != nil {
		m.Warn("Weave Net saves no names. Containers get their own again; repeat any 'weave dns-add' and 'weave expose -h' after the move")
	}
	if unknown > 0 {
		m.Warn("%d of the bridge's ports lead to no container of Docker. They stay connected and keep their addresses, but weave does not manage them", unknown)
	}
	for _, name := range m.options.among(lostOptions) {
		m.Warn("Weave Net's option --%s does not carry over", name)
	}
	return nil
}
