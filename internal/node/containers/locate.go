package containers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// location is a container or namespace that a user or an engine has named.
type location struct {
	target    runtime.Target     // zero for a container that is not running
	owner     string             // owner ID of its addresses
	nameOwner string             // owner ID of its names
	container *runtime.Container // nil for a plain namespace
	network   string             // that the user's word names, or ""
}

// unconfined warns that a command acts elsewhere than in the network that the user's word names, if it names one.
func (p location) unconfined(does string) []string {
	if p.network == "" {
		return nil
	}
	return []string{fmt.Sprintf(".%s only selects the container; this command %s", p.network, does)}
}

// inDefault returns the warning of unconfined for attach and detach.
func (p location) inDefault() []string {
	if p.network == api.DefaultNetwork {
		return nil
	}
	return p.unconfined("changes its addresses in the default network")
}

// inAll returns the warning of unconfined for dns-add and dns-remove.
func (cs *Containers) inAll(p location, req api.NameRequest) []string {
	if len(req.Addrs) > 0 || len(cs.Ports.Of(p.owner)) < 2 {
		return nil
	}
	return p.unconfined("changes its names in all its networks, unless you give addresses")
}

// meaning is one thing that a user's target may mean.
type meaning struct {
	directory.Entry
	container *runtime.Container // an engine's answer
	owner     string             // or an owner ID with a port here
	elsewhere bool               // or a registered name without a container here; with none of these, a namespace
}

// locate resolves a user's target: a path, or a container, a namespace or a pid of this host. It asks the engines, because the container
// need not be attached.
func (cs *Containers) locate(ctx context.Context, text string) (p location, err error) {
	if strings.Contains(text, "/") {
		p, err = cs.locateNamespace(ctx, text)
	} else {
		for _, e := range cs.engines {
			e.ConnectNow(ctx, inspectTimeout) // it may have just started
		}
		found, by, asked := cs.meanings(ctx, text, 1, (*Engine).inspect)
		p, err = cs.locateAmong(ctx, text, found, by, asked)
	}
	if errors.Is(err, netlink.ErrNoTarget) && !strings.HasPrefix(text, "/") {
		return cs.locateListed(ctx, text, err)
	}
	return p, err
}

// locateListed finds a container by the spellings that neither an engine nor the name server resolves. Its error wraps missing if this host
// has none.
func (cs *Containers) locateListed(ctx context.Context, text string, missing error) (location, error) {
	d := cs.Directory()
	ref := d.Parse(text)
	service := strings.Contains(text, "/")
	if service {
		missing = reworded{missing, fmt.Sprintf("no running container is called %q, and no file; 'weave ps --all-hosts' lists the attached ones", text)}
	}
	var here []string
	for _, e := range d.Exact(ref) {
		switch {
		case e.Kind != api.EndContainer:
		case e.Peer != cs.Self:
			missing = reworded{netlink.ErrNoTarget, fmt.Sprintf("%s is on %s, not on this host; run the command there, or see 'weave ps --all-hosts'", text, e.Host())}
		case cs.Ports.Has(e.ID):
			here = append(here, e.ID)
		}
	}
	if here == nil && service { // it may not be attached yet
		running, _ := cs.running(ctx, text)
		for _, c := range running {
			here = append(here, c.ID)
		}
	}
	if here == nil {
		return location{}, missing
	}
	p, err := cs.locateOwner(ctx, text, here)
	p.network = ref.Network
	return p, err
}

// locateOwner returns the location of the only one among the owner IDs that a word stands for.
func (cs *Containers) locateOwner(ctx context.Context, text string, owners []string) (location, error) {
	owners = slices.Compact(slices.Sorted(slices.Values(owners)))
	if len(owners) > 1 {
		var choices []string
		for _, id := range owners {
			name := cs.NameOf(id)
			for _, p := range cs.Ports.Of(id) {
				name = cmp.Or(name, p.Target.Text)
			}
			choices = append(choices, cmp.Or(name, id))
		}
		slices.Sort(choices)
		why := fmt.Sprintf("%q names %d containers on this host; choose one of them: %s", text, len(owners), api.Some(choices))
		return location{}, replicas{reworded{errAmbiguous, why}, owners}
	}
	if id := owners[0]; runtime.IsEngineID(id) && id != text {
		return cs.locate(ctx, id)
	}
	return cs.locateAmong(ctx, text, []meaning{{owner: owners[0]}}, directory.ByID, "")
}

// reworded is an error with a text that helps users more than that of its cause.
type reworded struct {
	cause error
	text  string
}

func (e reworded) Error() string { return e.text }
func (e reworded) Unwrap() error { return e.cause }

// replicas is the error for a word that stands for several containers of this host.
type replicas struct {
	reworded
	owners []string
}

// meanings returns the best meanings of a target, containers first. asked is as in askEngines.
func (cs *Containers) meanings(ctx context.Context, text string, minPrefix int, inspect inspector) (found []meaning, by directory.Match, asked string) {
	all, asked := cs.askEngines(ctx, text, inspect)
	if _, ref, named := strings.Cut(text, ":"); named && len(all) > 0 {
		text = ref
	} else {
		all = append(all, cs.otherMeanings(text)...)
	}
	found, by = directory.Choose(text, minPrefix, all, func(m meaning) directory.Entry { return m.Entry })
	return found, by, asked
}

// otherMeanings returns what a target may mean besides the engines' containers.
func (cs *Containers) otherMeanings(text string) (all []meaning) {
	if id := cs.recorded("", text); id != "" { // attached by a network plugin
		all = append(all, meaning{Entry: directory.Entry{ID: id, Name: cs.NameOf(id)}, owner: id})
	}
	if cs.isNamespace(text) || len(cs.Names.Registered(text)) > 0 && !cs.Ports.Has(text) { // dns-add accepts any word as an owner
		all = append(all, meaning{Entry: directory.Entry{Name: text}})
	}
	for _, r := range cs.Names.Lookup(text) {
		m := meaning{Entry: directory.Entry{Names: []string{text}}}
		same := func(own dns.Record) bool { return own.Addr == r.Addr }
		if cs.Alive()(r.OwnerID) && slices.ContainsFunc(cs.Names.Registered(r.OwnerID), same) && (runtime.IsEngineID(r.OwnerID) || cs.Ports.Has(r.OwnerID)) {
			m.owner = r.OwnerID
		} else {
			m.elsewhere = true
		}
		if !slices.ContainsFunc(all, func(had meaning) bool { return had.Names != nil && had.owner == m.owner }) {
			all = append(all, m)
		}
	}
	return all
}

// isNamespace reports whether text is the name of a namespace, or the pid of a process outside the host's. It may have gone since it was
// attached.
func (cs *Containers) isNamespace(text string) bool {
	t, err := cs.Resolve(text)
	if err != nil {
		return cs.Ports.Named(text) != ""
	}
	host, _ := netlink.Resolve("/proc/self/ns/net")
	return t.ID != host.ID
}

// locateAmong returns the location for the result of meanings.
func (cs *Containers) locateAmong(ctx context.Context, text string, found []meaning, by directory.Match, asked string) (location, error) {
	found = slices.DeleteFunc(found, func(m meaning) bool { return m.elsewhere })
	switch {
	case len(found) == 0:
	case by == directory.ByRegisteredName:
		var owners []string
		for _, m := range found {
			owners = append(owners, cmp.Or(m.owner, m.ID))
		}
		return cs.locateOwner(ctx, text, owners)
	case found[0].container != nil:
		c, err := oneContainer(text, found)
		if err != nil {
			return location{}, err
		}
		return cs.locationOf(ctx, c)
	case found[0].owner != "":
		for _, p := range cs.Ports.Of(found[0].owner) {
			p.Target.Link, p.Target.Port = "", ""
			return location{target: p.Target, owner: p.OwnerID(), nameOwner: p.OwnerID()}, nil
		}
	}
	p, err := cs.locateNamespace(ctx, text)
	if !errors.Is(err, netlink.ErrNoTarget) {
		return p, err
	}
	if asked != "" {
		err = fmt.Errorf("unable to inspect container %s: no such container (%s), and %w", text, asked, err)
	}
	if by == directory.ByRegisteredName {
		err = fmt.Errorf("%w; the name %s belongs to no container of this host, see 'weave status dns'", err, text)
	}
	return p, err
}

var errAmbiguous = errors.New("ambiguous name")

// oneContainer chooses among the engines' containers that match equally well. It prefers a running one.
func oneContainer(text string, found []meaning) (runtime.Container, error) {
	one := *found[0].container
	for _, m := range found[1:] {
		switch c := m.container; {
		case c == nil:
		case c.ID == one.ID, c.Running && !one.Running:
			one = *c
		case c.Running == one.Running:
			return one, api.Invalid(fmt.Sprintf("both %s and %s have a container %s: say %[1]s:%[3]s or %[2]s:%[3]s", one.Engine, c.Engine, text))
		}
	}
	return one, nil
}

// locateRunning is like locate but fails for a stopped container. Its errors have passed UserError.
func (cs *Containers) locateRunning(ctx context.Context, text string) (location, error) {
	p, err := cs.locate(ctx, text)
	return p, UserError(cmp.Or(err, p.notRunning()))
}

// AddressesOf returns the addresses of the container or namespace of this host that has a name or an ID as its own, or nil. The name is
// looked up again and again, so a short word is never the start of an ID.
func (cs *Containers) AddressesOf(ctx context.Context, text string) []netip.Addr {
	if found, by, asked := cs.meanings(ctx, text, directory.MinIDPrefix, (*Engine).recall); len(found) > 0 && by != directory.ByRegisteredName {
		if p, err := cs.locateAmong(ctx, text, found, by, asked); err == nil && cs.Ports.Has(p.owner) {
			return addrsOf(addressesOf(cs.Ports.Of(p.owner)))
		}
	}
	return nil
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

// ResolvePID returns the network namespace of a process.
func (cs *Containers) ResolvePID(pid int) (runtime.Target, error) {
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
	held := cs.Ports.OwnerIn(t)
	if held == "" || runtime.IsEngineID(want) && !runtime.IsEngineID(held) {
		return want, err
	}
	return held, err
}

// askEngines looks ref up in the engines, which take even one character for the start of an ID. asked summarizes their negative answers
// for the user; it is "" if no engine was asked.
func (cs *Containers) askEngines(ctx context.Context, ref string, inspect inspector) (found []meaning, asked string) {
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
			c, err = inspect(e, ctx, look)
		} else if c, err = cs.attachedAs(e, look); err != nil {
			answers = append(answers, e.advice(state, look))
			continue
		}
		switch {
		case errors.Is(err, runtime.ErrNoContainer):
			answers = append(answers, "asked "+e.Name)
		case err != nil:
			answers = append(answers, err.Error())
		default:
			found = append(found, meaning{Entry: directory.Entry{ID: c.ID, Name: c.Name}, container: &c})
		}
	}
	return found, strings.Join(answers, "; ")
}

// installed reports whether the engine is installed and can run containers without its service.
func (e *Engine) installed() bool {
	if e.NoService == nil {
		return false
	}
	_, err := exec.LookPath(e.Name)
	return err == nil
}

// advice explains to the user why the container ref cannot be looked up while the engine's service is not connected.
func (e *Engine) advice(s *engineState, ref string) string {
	if e.overSSH() { // the login may have failed while the service is up
		return fmt.Sprintf("%s is not reachable: %s", e.Name, s.reason)
	}
	return e.NoService(e.endpoint, ref, e.rootless)
}

// attachedAs finds a container that the engine's hook has attached. It uses only the records, so it works while the service is down.
func (cs *Containers) attachedAs(e *Engine, ref string) (runtime.Container, error) {
	id := cs.recorded(e.Name, ref)
	if r, ok := cs.recordOf(id); ok {
		at, _ := cs.defaultPort(r.Owner)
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
	t, err := cs.ResolvePID(c.PID)
	if errors.Is(err, netlink.ErrNoTarget) {
		return p, api.Invalid(fmt.Sprintf("Container %s died", c.ID))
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
	return api.Invalid(fmt.Sprintf("container %s not running", p.container.ID))
}

var containerID = regexp.MustCompile(`[0-9a-f]{64}`)

// ContainerOf returns the ID of the container of the process with a directory in the proc file system, or "".
func ContainerOf(dir string) string {
	text, _ := os.ReadFile(dir + "/cgroup") // the process may have ended
	if ids := containerID.FindAll(text, -1); len(ids) > 0 {
		return string(ids[len(ids)-1])
	}
	return ""
}
