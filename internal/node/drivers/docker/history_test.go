package docker

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/node/addresses"
	"weave.example/weave/internal/node/addresses/subnetstest"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/networks"
)

const (
	project = "shop_default" // the network of a Compose project
	jobs    = "jobs"         // a network that users create themselves, and that stays idle
	// quiet is the time after which the hosts of a history must have settled.
	quiet = 20 * time.Second
)

// A history has three hosts with the real driver and the real catalogue. Their engines, their clock and the links between them are simulated.
type history struct {
	*testing.T
	rand     *rand.Rand
	sites    []*site
	mail     []func()
	subnet   string // in the Compose file; "" leaves the choice to weave
	label    int    // likewise
	internal bool   // likewise
	steps    []string
}

// A site is a host of a history. It is the Catalogue and the Engine of its driver.
type site struct {
	*docker
	fakeCatalogue // for the methods that a history does not need
	history       *history
	name          peer.Name
	cfg           Config
	core          *networks.Core // nil while the daemon is down
	incarnation   uint64
	disk          map[string][]byte
	view          *networks.View
	due           bool // the driver must sync
	apart         bool // from the sites that are not
	engineDown    bool
	container     string // names the container's network by its ID in the engine; "" without a container
	running       bool   // the container runs unless the engine is down
	used          string // the catalogue's ID of the network in which the container counts
	ownsJobs      bool
}

func (s *site) step(in networks.Input) (networks.Network, error) {
	fx := s.core.Step(time.Now(), in)
	for _, save := range fx.Save {
		s.disk[save.ID] = save.Value
	}
	if fx.Publish != nil {
		s.view = fx.Publish
		s.due = true
	}
	for _, m := range fx.Send {
		for _, to := range s.history.sites {
			s.history.mail = append(s.history.mail, func() {
				if to != s && s.reaches(to) && (m.To.IsZero() || m.To == to.name) {
					_, _ = to.step(networks.Message{From: s.name, Data: m.Data})
				}
			})
		}
	}
	switch {
	case fx.Reply == nil:
		return networks.Network{}, nil
	case fx.Reply.Fault != "":
		return networks.Network{}, errors.New(fx.Reply.Fault)
	}
	return fx.Reply.Network, nil
}

func (s *site) reaches(o *site) bool { return s.core != nil && o.core != nil && s.apart == o.apart }
func (s *site) String() string       { return fmt.Sprint("host", s.name[5]) }
func (s *site) List() networks.List  { return s.view.Networks }

func (s *site) Create(_ context.Context, n runtime.EngineNetwork) (networks.Network, error) {
	return s.step(networks.Create{Network: networks.Asked(config.EngineDocker, n), MayShare: true})
}

func (s *site) Remove(_ context.Context, id string) error {
	_, err := s.step(networks.Remove{ID: id, Engine: config.EngineDocker})
	return err
}

func (s *site) Want(_ context.Context, id string, wants bool) error {
	_, err := s.step(networks.Want{ID: id, Engine: config.EngineDocker, Wants: wants})
	return err
}

func (s *site) FreeSubnet(bits int, avoid []netip.Prefix) (netip.Prefix, error) {
	return s.view.FreeSubnet(s.history.rand.Uint64(), bits, avoid), nil
}

func (s *site) NetworkUsed(_ context.Context, which string) (bool, error) {
	return s.container != "" && (which == s.container || which == project), nil
}

// reportUse does what the registry of ports does.
func (s *site) reportUse() {
	id := ""
	if s.running && !s.engineDown {
		id = s.driver.catalogueID(s.container)
	}
	if s.core != nil && id != s.used {
		_, _ = s.step(networks.Use{ID: s.used})
		_, _ = s.step(networks.Use{ID: id, Containers: 1})
		s.used = id
	}
}

func (s *site) sync() {
	if s.core == nil || s.engineDown {
		return
	}
	s.due = false
	made := s.made
	if err := s.driver.Sync(s.history.Context()); err != nil || s.made != made { // dockerd sends an event
		s.due = true
	}
	s.reportUse()
}

func (s *site) launch() {
	s.incarnation++
	s.core = networks.New(networks.Config{
		Name: s.name, Nickname: s.String(), Incarnation: s.incarnation, Rand: rand.NewPCG(s.history.rand.Uint64(), 0), Range: span, Shared: standard,
	})
	for _, value := range s.disk {
		s.history.must(s.core.Restore(value))
	}
	s.driver = Open(s.cfg)
	s.used = ""
	s.history.meet()
	s.reportUse()
}

// removeCopy is `docker network rm`. Without a daemon, weave's stand-in answers dockerd.
func (s *site) removeCopy(name string) {
	id := s.network(name).ID
	switch {
	case id == "":
		return
	case s.core == nil:
		s.docker.list = slices.DeleteFunc(s.docker.list, func(n runtime.EngineNetwork) bool { return n.ID == id })
	default:
		s.history.must(s.RemoveNetwork(s.history.Context(), id))
	}
	s.ownsJobs = s.ownsJobs && name != jobs
	s.sync()
}

// createCopy is `docker network create`.
func (s *site) createCopy(n runtime.EngineNetwork, subnet string) {
	n.Driver = "weavemesh"
	n.IPAM = "weavemesh"
	if subnet != "" {
		n.Subnets = []runtime.NetworkSubnet{{Prefix: netip.MustParsePrefix(subnet)}}
	}
	_, err := s.CreateNetwork(s.history.Context(), n)
	s.history.must(err)
	s.sync()
}

func (s *site) removeContainer() {
	s.container = ""
	s.running = false
	s.reportUse()
	if s.core != nil {
		s.driver.notice(runtime.Removed)
	}
}

// up is `docker compose up -d`. Compose replaces a network whose label has the hash of another configuration.
func (s *site) up() (changed bool, err error) {
	h := s.history
	labels := map[string]string{"hash": fmt.Sprint(h.label, h.internal)}
	if n := s.network(project); n.ID != "" && !maps.Equal(n.Labels, labels) {
		s.removeContainer()
		s.removeCopy(project)
	}
	if s.network(project).ID == "" {
		s.createCopy(runtime.EngineNetwork{Name: project, Labels: labels, Internal: h.internal}, h.subnet)
	}
	id := s.network(project).ID
	if s.running && s.container == id {
		return false, nil
	}
	if err := s.admits(id); err != nil {
		return true, err
	}
	s.container = id
	s.running = true
	s.reportUse()
	return true, nil
}

// admits returns why the driver refuses containers in one of the engine's networks, or nil.
func (s *site) admits(id string) error {
	ctx, cancel := context.WithTimeout(s.history.Context(), time.Second)
	defer cancel()
	_, err := s.driver.await(ctx, id)
	return err
}

// down is `docker compose down`.
func (s *site) down() {
	s.removeContainer()
	s.removeCopy(project)
}

func newHistory(t *testing.T, seed uint64) *history {
	h := &history{T: t, rand: rand.New(rand.NewPCG(seed, 0))}
	if seed%2 == 0 {
		h.subnet = "10.77.0.0/24"
	}
	for i := range byte(3) {
		st, err := store.Open(filepath.Join(t.TempDir(), "state"))
		h.must(err)
		t.Cleanup(func() { _ = st.Close() })
		log := slog.New(slog.DiscardHandler)
		s := &site{docker: &docker{}, history: h, name: peer.Name{2, 0, 0, 0, 0, i + 1}, disk: map[string][]byte{}, view: &networks.View{}}
		ring, _ := subnetstest.Rings()
		s.cfg = Config{
			Range: span, Default: standard, Self: s.name, Catalogue: s, Engine: s, Drivers: []string{"weavemesh"}, Store: st, Log: log,
			Subnets:  &addresses.Subnets{Range: span, Addresses: ring, Log: log},
			Wiring:   wires{networks: &ports.Networks{}},
			Routes:   func(string) ([]netip.Prefix, error) { return nil, nil },
			SetAside: func([]netip.Prefix) error { return nil },
		}
		h.sites = append(h.sites, s)
		s.launch()
	}
	h.pass(time.Second)
	return h
}

func (h *history) must(err error) {
	h.Helper()
	if err != nil {
		h.Fatalf("%v, after:\n%s", err, strings.Join(h.steps, "\n"))
	}
}

func (h *history) expect(ok bool, format string, args ...any) {
	h.Helper()
	if !ok {
		h.must(fmt.Errorf(format, args...))
	}
}

func (h *history) note(s *site, what string) {
	h.steps = append(h.steps, fmt.Sprint(time.Now().Format("04:05.0 "), s, ": ", what))
}

// meet tells each catalogue which hosts it reaches.
func (h *history) meet() {
	for _, s := range h.sites {
		peers := map[peer.Name]networks.Peer{}
		for _, o := range h.sites {
			if s.reaches(o) {
				peers[o.name] = networks.Peer{Incarnation: o.incarnation, Nickname: o.String()}
			}
		}
		if s.core != nil {
			_, _ = s.step(networks.Reachable{Peers: peers})
		}
	}
}

// pass lets time pass. A message takes one tick.
func (h *history) pass(d time.Duration) {
	const tick = 100 * time.Millisecond
	for range d / tick {
		<-time.After(tick)
		synctest.Wait()
		mail := h.mail
		h.mail = nil
		for _, deliver := range mail {
			deliver()
		}
		for _, s := range h.sites {
			if s.core == nil {
				continue
			}
			_, _ = s.step(networks.Tick{})
			select {
			case <-s.driver.poke:
				s.due = true
			default:
			}
			if s.due {
				s.sync()
			}
		}
	}
}

// whole reports whether all daemons and engines run and reach each other.
func (h *history) whole() bool {
	return !slices.ContainsFunc(h.sites, func(s *site) bool { return s.engineDown || !s.reaches(h.sites[0]) })
}

// act takes a random step on a site.
func (h *history) act(s *site) {
	works := s.core != nil && !s.engineDown
	switch choice := h.rand.IntN(16); {
	case choice < 4 && works:
		h.upSafely(s)
	case choice < 6 && !s.engineDown:
		h.note(s, "down")
		s.down()
	case choice == 6:
		h.note(s, "edit a label")
		h.label++
	case choice == 7 && h.whole():
		h.toggleInternal(s)
	case choice == 8 && !s.engineDown:
		h.note(s, "prune")
		s.removeCopy(jobs)
		if s.container == "" {
			s.removeCopy(project)
		}
	case choice == 9 && works && s.network(jobs).ID == "":
		h.note(s, "create jobs")
		s.createCopy(runtime.EngineNetwork{Name: jobs}, "10.78.0.0/24")
		s.ownsJobs = true
	case choice == 10 && !s.engineDown:
		h.note(s, "stop the container")
		s.running = false
		s.reportUse()
	case choice == 11:
		s.engineDown = !s.engineDown // dockerd restarts its containers before it answers
		h.note(s, fmt.Sprint("engine down: ", s.engineDown))
		s.reportUse()
		s.due = true
	case choice == 12 && s.core != nil:
		if works && h.rand.IntN(2) == 0 {
			h.note(s, "withdraw")
			s.driver.Withdraw(h.Context())
		}
		h.note(s, "daemon down")
		s.core = nil
		h.meet()
	case choice == 13:
		s.apart = !s.apart
		h.note(s, fmt.Sprint("apart: ", s.apart))
		h.meet()
	case choice > 13:
		h.heal()
	}
}

// upSafely runs up, unless hosts that cannot hear each other might choose different subnets. Only a user can end that conflict.
func (h *history) upSafely(s *site) {
	if h.subnet == "" {
		h.heal()
	}
	h.note(s, "up")
	_, err := s.up()
	h.must(err)
}

// toggleInternal makes a change that needs all hosts. If another host has containers, it expects a refusal and reverts the change.
func (h *history) toggleInternal(s *site) {
	h.heal()
	h.note(s, "toggle internal, and up")
	h.internal = !h.internal
	_, err := s.up()
	for _, o := range h.sites {
		if o != s && o.container != "" {
			named := err != nil && strings.Contains(err.Error(), o.String()) && strings.Contains(err.Error(), "second network")
			h.expect(named, "want a refusal that names %v, got %v", o, err)
		}
	}
	if err != nil {
		h.note(s, "revert, and up")
		h.internal = !h.internal
		_, err = s.up()
		h.must(err)
	}
	h.heal()
}

// heal ends all faults, and checks that the hosts have the networks that any of them wants.
func (h *history) heal() {
	h.steps = append(h.steps, "heal")
	for _, s := range h.sites {
		s.apart = false
		s.engineDown = false
		s.due = true
		if s.core == nil {
			s.launch()
		}
		s.reportUse()
	}
	h.meet()
	h.pass(quiet)
	for _, s := range h.sites {
		h.expect(len(s.driver.misfits()) == 0, "%v has the problems %q", s, s.driver.misfits())
		if s.container != "" {
			h.expect(s.network(project).ID == s.container, "the container on %v has lost its network", s)
			h.expectEverywhere(project)
		}
		if s.ownsJobs {
			h.expectEverywhere(jobs)
		}
	}
}

// expectEverywhere checks that containers can start in a network on all hosts, and would reach each other.
func (h *history) expectEverywhere(name string) {
	c := h.sites[0].List().Get(name)
	h.expect(c != nil, "the catalogue has no usable %s: %+v", name, h.sites[0].List())
	for _, s := range h.sites {
		n := s.network(name)
		k, _ := s.driver.lookup(n.ID)
		h.expect(k.Segment == c.Segment && sameSubnets(n, c.ForEngine()) && n.Internal == c.Internal, "%v has %+v as %+v, want %+v", s, n, k, c)
		h.must(s.admits(n.ID))
	}
}

// Whatever users do on one host, and whatever fails, the other hosts keep the networks that they want. Each host's Compose is content after
// one run, and nothing is left once all hosts have removed their copies.
func TestHistories(t *testing.T) {
	drawn, _ := strconv.ParseUint(os.Getenv("RAPID_SEED"), 10, 64) // none: 0
	for seed := drawn; seed < drawn+60; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { newHistory(t, seed).run() })
		})
	}
}

func (h *history) run() {
	pauses := []time.Duration{0, 0, 300 * time.Millisecond, time.Second, 5 * time.Second, quiet}
	pause := func() { h.pass(pauses[h.rand.IntN(len(pauses))]) }
	for range 60 {
		h.act(h.sites[h.rand.IntN(len(h.sites))])
		pause()
	}
	h.heal()
	for _, s := range h.sites {
		h.upSafely(s)
	}
	h.heal()
	for _, s := range h.sites {
		changed, err := s.up()
		h.expect(!changed, "a further up on %v restarts the project (%v)", s, err)
	}
	for _, i := range h.rand.Perm(len(h.sites)) {
		h.note(h.sites[i], "down, and remove jobs")
		h.sites[i].down()
		h.sites[i].removeCopy(jobs)
		pause()
	}
	h.heal()
	for _, s := range h.sites {
		left := len(s.List()) > 0 || s.network(project).ID != "" || s.network(jobs).ID != ""
		h.expect(!left, "%v still has %+v, and its engine %+v", s, s.List(), s.docker.list)
	}
}
