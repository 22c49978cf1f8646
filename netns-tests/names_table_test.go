package netnstests

import (
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
)

// The ways in that a row can take.
const (
	viaAttach  = "attach"
	viaLabel   = "label"
	viaProxy   = "proxy"
	viaAll     = "--all"   // setup-podman --all
	viaNetwork = "network" // weave's driver for Docker or Podman
	viaCNI     = "CNI"
)

// nameRow describes a container whose answers are compared with those of its twin, which has the same flags and no weave.
//
// The networks "app" and "closed" are local bridges, and "" is the engine's default. "weave", "front", "back" and "safe" are weave's; the
// twin gets bridges in their place. "closed" and "safe" are internal.
type nameRow struct {
	way, network        string
	dns                 bool   // the container has --dns
	connect, disconnect string // networks that it joins and leaves while it runs
}

func (r nameRow) String() string {
	s := r.way + opt("--network=", r.network)
	if r.dns {
		s += " --dns"
	}
	return strings.Join(strings.Fields(s+opt("connect ", r.connect)+opt("disconnect ", r.disconnect)), " ")
}

// nameSite is one machine and the rows that share it.
type nameSite struct {
	host     engineHost
	loopback bool // the host asks a resolver on its loopback interface
	rows     []nameRow
}

func (s nameSite) String() string {
	name := s.host.engine
	if s.has(viaCNI) {
		name = viaCNI
	}
	if s.host.user {
		name += " as user"
	}
	if s.loopback {
		return name + " with loopback resolver"
	}
	return name + " with ordinary resolver"
}

func (s nameSite) has(way string) bool {
	return slices.ContainsFunc(s.rows, func(r nameRow) bool { return r.way == way })
}

// nameTable returns the rows that the installed engines allow. Rows with equal flags share a twin.
func nameTable(t *testing.T) []nameSite {
	docker, usersDocker := engineHost{engine: "docker"}, engineHost{engine: "docker", user: true}
	podman, usersPodman := engineHost{engine: "podman"}, engineHost{engine: "podman", user: true}
	withDrivers := func(rows ...nameRow) []nameRow {
		if !hasDrivers(t) {
			return slices.DeleteFunc(rows, func(r nameRow) bool { return r.way == viaNetwork })
		}
		return rows
	}
	sites := []nameSite{
		{docker, false, []nameRow{
			{way: viaAttach, connect: "app", disconnect: "app"},
			{way: viaProxy, connect: "app", disconnect: "app"},
			{way: viaAttach, dns: true},
			{way: viaProxy, dns: true},
			{way: viaAttach, network: "none"},
			{way: viaLabel, network: "app", dns: true},
			{way: viaLabel, network: "closed"},
			{way: viaNetwork, network: "front", connect: "app back", disconnect: "front"},
			{way: viaNetwork, network: "weave", dns: true},
			{way: viaNetwork, network: "safe"},
		}},
		{docker, true, []nameRow{
			{way: viaLabel, connect: "app", disconnect: "app"},
			{way: viaProxy, connect: "app", disconnect: "app"},
			{way: viaAttach, network: "app"},
			{way: viaProxy, network: "app"},
			{way: viaProxy, network: "none"},
			{way: viaNetwork, network: "weave", connect: "app", disconnect: "app"},
			{way: viaNetwork, network: "app", connect: "front", disconnect: "front"},
		}},
		{usersDocker, false, []nameRow{
			{way: viaProxy, connect: "app", disconnect: "app"},
			{way: viaAttach, network: "app", dns: true},
		}},
		{podman, true, withDrivers(
			nameRow{way: viaLabel, connect: "app", disconnect: "app"},
			nameRow{way: viaAttach, connect: "app", disconnect: "app"},
			nameRow{way: viaLabel, network: "none"},
			nameRow{way: viaNetwork, network: "front", connect: "app back", disconnect: "front"},
		)},
		{usersPodman, false, withDrivers(
			nameRow{way: viaAttach, network: "app"},
			nameRow{way: viaLabel, dns: true},
			nameRow{way: viaLabel, network: "none"},
			nameRow{way: viaNetwork, network: "front", connect: "back", disconnect: "front"},
		)},
		{usersDocker, true, []nameRow{
			{way: viaProxy, network: "app"},
			{way: viaLabel, network: "app"},
		}},
		{podman, false, withDrivers(
			nameRow{way: viaAll, network: "app"},
			nameRow{way: viaAll, dns: true},
			nameRow{way: viaLabel, network: "closed"},
			nameRow{way: viaNetwork, network: "weave", dns: true},
			nameRow{way: viaNetwork, network: "safe"},
		)},
		{usersPodman, true, withDrivers(
			nameRow{way: viaAll},
			nameRow{way: viaLabel, network: "app"},
			nameRow{way: viaNetwork, network: "weave"},
		)},
	}
	if !podmanSince(t, 5, 0) {
		sites = append(sites,
			nameSite{podman, false, []nameRow{{way: viaCNI, network: "weave"}, {way: viaCNI, network: "weave", dns: true}}},
			nameSite{podman, true, []nameRow{{way: viaCNI, network: "weave"}}},
		)
	}
	return sites
}

// Weave answers the names of a container's weave networks, and servers outside never see them. Every other query gets the answer that the
// container's twin gets. That holds for every way in and every resolver, through the life of the container and of the daemon.
//
//	far: the containers whose names are asked for ──┬── each site: rows, twins, a local db, a replica of api
//	outside: each site's name servers ──────────────┘
func TestEngineNames(t *testing.T) {
	area.In(t, area.Engines, area.Further)
	t.Parallel()
	needs(t, "dockerd", "docker", "podman", "runc", "busybox", "rootlesskit", "slirp4netns", "iptables")
	sites := nameTable(t)
	ms := machines(t, 2+len(sites))
	far := startFarHost(t, ms[0], ms[2:])
	for i, site := range sites {
		site.host.Machine = ms[2+i]
		t.Run(site.String(), func(t *testing.T) {
			t.Parallel()
			startSite(t, site, far, ms[1].Host).live(t)
		})
	}
}

// live takes the site's containers and its daemon through their states, and checks all rows in each.
func (s *runningSite) live(t *testing.T) {
	s.checkFirstQueries(t, "first query")
	s.check(t, "started", withLibrary)
	s.checkInternal(t)

	for _, c := range s.subjects {
		if !c.dns && !c.internal() { // restarts are costly, and these rows take the same steps as the others
			good(t, c.host.client("restart", "-t", "0", c.name))
		}
	}
	s.enter(t, s.subjects)
	s.checkFirstQueries(t, "first query after a restart")
	s.check(t, "restarted", queriesOnly)

	if s.move(t, "connect", func(r nameRow) string { return r.connect }) {
		s.check(t, "connected", withLibrary)
	}

	good(t, s.host.weave("stop"))
	s.checkDown(t, "daemon stopped")
	s.launch(t)
	s.check(t, "launched after stop", queriesOnly)

	s.kill(t)
	s.checkDown(t, "daemon killed")
	s.launch(t)
	s.check(t, "launched after kill", queriesOnly)

	if s.move(t, "disconnect", func(r nameRow) string { return r.disconnect }) {
		s.check(t, "disconnected", withLibrary)
	}

	if s.local != nil {
		good(t, s.host.client("network", "disconnect", "app", "local"))
		s.local = nil
		s.check(t, "local db gone", queriesOnly)
	}
}
