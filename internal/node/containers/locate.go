package containers

import (
	"cmp"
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

// location is a container or namespace that a user or an engine has named.
type location struct {
	target    runtime.Target     // zero for a container that is not running
	owner     string             // owner ID of its addresses
	nameOwner string             // owner ID of its names
	container *runtime.Container // nil for a plain namespace
}

// locate resolves a user's target. It tries a path, a container's name or ID, and then a namespace's name or a pid.
func (cs *Containers) locate(ctx context.Context, text string) (location, error) {
	if strings.Contains(text, "/") {
		return cs.locateNamespace(ctx, text)
	}
	c, asked, err := cs.findContainer(ctx, text)
	if err != nil {
		return location{}, err
	}
	if c != nil {
		return cs.locationOf(ctx, *c)
	}
	for _, p := range cs.Ports.Of(cs.pluginContainer(text)) {
		p.Target.Link, p.Target.Port = "", ""
		return location{target: p.Target, owner: p.ID, nameOwner: p.ID}, nil
	}
	p, err := cs.locateNamespace(ctx, text)
	if errors.Is(err, netlink.ErrNoTarget) && asked != "" {
		return p, fmt.Errorf("unable to inspect container %s: no such container (%s), and %w", text, asked, err)
	}
	return p, err
}

// Running returns the network namespace and the owner ID of a target, which must be running.
func (cs *Containers) Running(ctx context.Context, text string) (runtime.Target, string, error) {
	p, err := cs.locateRunning(ctx, text)
	return p.target, p.owner, err
}

// locateRunning is like locate but fails for a stopped container. Its errors have passed UserError.
func (cs *Containers) locateRunning(ctx context.Context, text string) (location, error) {
	p, err := cs.locate(ctx, text)
	return p, UserError(cmp.Or(err, p.notRunning()))
}

// AddressesOf returns the addresses of a target, or none if it is not attached.
func (cs *Containers) AddressesOf(ctx context.Context, text string) []netip.Addr {
	p, err := cs.locate(ctx, text)
	if err != nil {
		return nil
	}
	return addrsOf(addressesOf(cs.Ports.Of(p.owner)))
}

// locateNamespace resolves a namespace without asking the engines.
func (cs *Containers) locateNamespace(ctx context.Context, text string) (location, error) {
	t, err := cs.Resolve(text)
	if err != nil {
		return location{}, err
	}
	owner, err := cs.resolveOwner(ctx, t, t.OwnerID())
	return location{target: t, owner: owner, nameOwner: owner}, err
}

// resolvePID returns the network namespace of a process.
func (cs *Containers) resolvePID(pid int) (runtime.Target, error) {
	return cs.Resolve(strconv.Itoa(pid))
}

// resolveOwner returns the owner ID for a namespace's addresses: want, or the ID under which it is already attached. If the kernel has
// reused the inode number of a vanished namespace, resolveOwner first releases that one's resources.
func (cs *Containers) resolveOwner(ctx context.Context, t runtime.Target, want string) (string, error) {
	gone, err := cs.Ports.ForgetReused(t, want)
	switch {
	case err != nil:
		return want, err
	case gone != "": // with the same owner ID, the new namespace must not inherit the addresses
		err = cs.releaseContainer(ctx, gone, gone != want)
	}
	held := cs.ownerOf(t)
	if held == "" || runtime.IsEngineID(want) && !runtime.IsEngineID(held) {
		return want, err
	}
	return held, err
}

// findContainer looks ref up in the engines. asked summarizes their negative answers for the user; it is "" if no engine was asked.
func (cs *Containers) findContainer(ctx context.Context, ref string) (found *runtime.Container, asked string, err error) {
	only, rest, named := strings.Cut(ref, ":")
	var answers []string
	for _, e := range cs.engines {
		state := e.awaitState(ctx)
		if e.hidden(state) && !e.installed() {
			continue
		}
		look := ref
		if named {
			if look = rest; only != e.Name {
				continue
			}
		}
		var c runtime.Container
		var err error
		if state.connected || e.NoService == nil {
			c, err = e.inspect(ctx, look)
		} else if c, err = cs.attachedAs(e, look); err != nil {
			answers = append(answers, e.advice(state, look))
			continue
		}
		switch {
		case errors.Is(err, runtime.ErrNoContainer):
			answers = append(answers, "asked "+e.Name)
		case err != nil:
			answers = append(answers, err.Error())
		case found != nil && found.ID != c.ID && found.Running != c.Running: // prefer the running container
			if c.Running {
				found = &c
			}
		case found != nil && found.ID != c.ID:
			return nil, "", api.BadRequest(fmt.Sprintf("both %s and %s have a container %s: say %s:%s or %s:%s",
				found.Engine, e.Name, ref, found.Engine, ref, e.Name, ref))
		default:
			found = &c
		}
	}
	return found, strings.Join(answers, "; "), nil
}

// installed reports whether the engine is installed and can run containers without its service.
func (e *engine) installed() bool {
	if e.NoService == nil {
		return false
	}
	_, err := exec.LookPath(e.Name)
	return err == nil
}

// advice explains to the user why the container ref cannot be looked up while the engine's service is not connected.
func (e *engine) advice(s *engineState, ref string) string {
	if e.overSSH() { // the login may have failed while the service is up
		return fmt.Sprintf("%s is not reachable: %s", e.Name, s.reason)
	}
	return e.NoService(e.endpoint, ref, e.rootless)
}

// attachedAs finds a container that the engine's hook has attached. It uses only the records, so it works while the service is down.
func (cs *Containers) attachedAs(e *engine, ref string) (runtime.Container, error) {
	for _, id := range cs.containersOf(e.Name) {
		r, ok := cs.recordOf(id)
		if !ok || !r.matches(id, ref) {
			continue
		}
		at, _ := cs.commonPort(r.Owner)
		if pid, err := strconv.Atoi(at.Target.Text); err == nil {
			return runtime.Container{ID: id, Name: r.Name, Engine: r.Engine, Labels: r.Labels, Running: true, PID: pid}, nil
		}
	}
	return runtime.Container{}, runtime.ErrNoContainer
}

// locationOf returns the location of a container.
func (cs *Containers) locationOf(ctx context.Context, c runtime.Container) (location, error) {
	p := location{container: &c, owner: c.ID, nameOwner: c.ID}
	if other, ok := strings.CutPrefix(c.NetworkMode, "container:"); ok && other != "" {
		p.owner = other
	}
	if c.OnHost() {
		return p, netlink.ErrHostNamespace
	}
	if !c.Running {
		return p, nil
	}
	t, err := cs.resolvePID(c.PID)
	if errors.Is(err, netlink.ErrNoTarget) {
		return p, api.BadRequest(fmt.Sprintf("Container %s died", c.ID))
	}
	if err != nil {
		return p, err
	}
	p.target = t
	p.owner, err = cs.resolveOwner(ctx, t, p.owner)
	return p, err
}

// notRunning returns an error if p is a container that is not running.
func (p location) notRunning() error {
	if p.container == nil || p.container.Running {
		return nil
	}
	return api.BadRequest(fmt.Sprintf("container %s not running", p.container.ID))
}
