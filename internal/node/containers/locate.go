package containers

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"strconv"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// place is where something is attached.
type place struct {
	target    runtime.Target     // resolved; zero for a container that does not run
	ident     string             // what its addresses are held under
	nameIdent string             // what its names are held under
	container *runtime.Container // nil: a plain namespace
}

// locate finds what a user means: a path, a container of an engine by name or id,
// a namespace's name, a pid.
func (cs *Containers) locate(ctx context.Context, text string) (place, error) {
	if strings.Contains(text, "/") {
		return cs.plain(ctx, text)
	}
	c, asked, err := cs.findContainer(ctx, text)
	if err != nil {
		return place{}, err
	}
	if c != nil {
		return cs.placeOf(ctx, *c)
	}
	for _, p := range cs.Ports.Of(cs.pluginContainer(text)) {
		p.Target.Link, p.Target.Port = "", ""
		return place{target: p.Target, ident: p.ID, nameIdent: p.ID}, nil
	}
	p, err := cs.plain(ctx, text)
	if errors.Is(err, netlink.ErrNoTarget) && asked != "" {
		return p, fmt.Errorf("unable to inspect container %s: no such container (%s), and %w", text, asked, err)
	}
	return p, err
}

// Running finds the network namespace of something that runs, and what it is held under.
func (cs *Containers) Running(ctx context.Context, text string) (runtime.Target, string, error) {
	p, err := cs.locate(ctx, text)
	if err == nil {
		err = p.notRunning()
	}
	if err != nil {
		return runtime.Target{}, "", UserError(err)
	}
	return p.target, p.ident, nil
}

// AddressesOf finds the addresses that something is attached with; none if it is not.
func (cs *Containers) AddressesOf(ctx context.Context, text string) []netip.Addr {
	p, err := cs.locate(ctx, text)
	if err != nil {
		return nil
	}
	return addrsOf(addressesOf(cs.Ports.Of(p.ident)))
}

// plain finds a namespace that no engine is asked about.
func (cs *Containers) plain(ctx context.Context, text string) (place, error) {
	t, err := cs.Resolve(text)
	if err != nil {
		return place{}, err
	}
	ident, err := cs.holder(ctx, t, t.Ident())
	return place{target: t, ident: ident, nameIdent: ident}, err
}

// holder is what the addresses of a namespace are held under: want, or the ident that
// it is attached under. What another namespace had that is gone, and whose number this
// one has got, is given up first.
func (cs *Containers) holder(ctx context.Context, t runtime.Target, want string) (string, error) {
	gone, err := cs.Ports.Supplanted(t, want)
	switch {
	case err != nil:
		return want, err
	case gone != "": // nothing of it is to be kept for this one, if that has the same ident
		err = cs.releaseContainer(ctx, gone, gone != want)
	}
	held := cs.heldBy(t)
	if held == "" || runtime.IsEngineID(want) && !runtime.IsEngineID(held) {
		return want, err
	}
	return held, err
}

// findContainer asks the engines. asked says what they answered, for the user; it
// is "" where there are none.
func (cs *Containers) findContainer(ctx context.Context, ref string) (found *runtime.Container, asked string, err error) {
	only, rest, named := strings.Cut(ref, ":")
	var answers []string
	for _, l := range cs.engines {
		state := l.awaitState(ctx)
		if l.quietYet(state) && !l.installed() {
			continue
		}
		look := ref
		if named {
			if look = rest; only != l.Name {
				continue
			}
		}
		var c runtime.Container
		var err error
		if state.connected || l.NoService == nil {
			c, err = l.inspect(ctx, look)
		} else if c, err = cs.attachedAs(l, look); err != nil {
			answers = append(answers, l.advice(state, look))
			continue
		}
		switch {
		case errors.Is(err, runtime.ErrNoContainer):
			answers = append(answers, "asked "+l.Name)
		case err != nil:
			answers = append(answers, err.Error())
		case found != nil && found.ID != c.ID && found.Running != c.Running: // what runs is what is meant
			if c.Running {
				found = &c
			}
		case found != nil && found.ID != c.ID:
			return nil, "", api.BadRequest(fmt.Sprintf("both %s and %s have a container %s: say %s:%s or %s:%s",
				found.Engine, l.Name, ref, found.Engine, ref, l.Name, ref))
		default:
			found = &c
		}
	}
	return found, strings.Join(answers, "; "), nil
}

// installed tells whether the host has an engine that needs no service to run containers, which therefore are there while nobody
// answers for them.
func (l *engine) installed() bool {
	if l.NoService == nil {
		return false
	}
	_, err := exec.LookPath(l.Name)
	return err == nil
}

// advice explains to the user why the container ref cannot be looked up while the engine's service is not connected.
func (l *engine) advice(s *engineState, ref string) string {
	if l.overSSH() { // the login may have failed while the service is up
		return fmt.Sprintf("%s is not reachable: %s", l.Name, s.reason)
	}
	return l.NoService(l.endpoint, ref, l.rootless)
}

// shortID is how many digits of a container's id engines show.
const shortID = 12

// attachedAs finds a container of Podman's that its hook had attached: as much of it as is known without Podman's service.
func (cs *Containers) attachedAs(l *engine, ref string) (runtime.Container, error) {
	for _, id := range cs.of(l.Name) {
		r, ok := cs.recall(id)
		if !ok || r.Name != ref && (len(ref) < shortID || !strings.HasPrefix(id, ref)) {
			continue
		}
		at, _ := cs.common(r.Ident)
		if pid, err := strconv.Atoi(at.Target.Text); err == nil {
			return runtime.Container{ID: id, Name: r.Name, Engine: r.Engine, Labels: r.Labels, Running: true, PID: pid}, nil
		}
	}
	return runtime.Container{}, runtime.ErrNoContainer
}

// placeOf is where a container is.
func (cs *Containers) placeOf(ctx context.Context, c runtime.Container) (place, error) {
	p := place{container: &c, ident: c.ID, nameIdent: c.ID}
	if owner, ok := strings.CutPrefix(c.NetworkMode, "container:"); ok && owner != "" {
		p.ident = owner
	}
	if c.OnHost() {
		return p, netlink.ErrHostNamespace
	}
	if !c.Running {
		return p, nil
	}
	t, err := cs.Resolve(strconv.Itoa(c.PID))
	if errors.Is(err, netlink.ErrNoTarget) {
		return p, api.BadRequest(fmt.Sprintf("Container %s died", c.ID))
	}
	if err != nil {
		return p, err
	}
	p.target = t
	p.ident, err = cs.holder(ctx, t, p.ident)
	return p, err
}

// notRunning is the error for a container that has to run.
func (p place) notRunning() error {
	if p.container == nil || p.container.Running {
		return nil
	}
	return api.BadRequest(fmt.Sprintf("container %s not running", p.container.ID))
}
