package mesh

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/user"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
	"weave.example/weave/peer/control"
)

// Several users may run a daemon on one machine, each at the first port that was free. A target without a port means our own user's.
//
// The end that is dialled names its owner in its Hello, which only those receive who have the password. The loop keeps a new connection to
// such a target from the mesh until that Hello has come, so a stranger's network learns nothing of this host. If the owner is another
// user, or the dial has failed, it searches the other ports. A daemon of our user there replaces the target; otherwise the mesh goes on.

const (
	searchPorts   = 10              // the default port and those after it
	searchConnect = time.Second     // for TCP; a firewall may drop what goes to the other ports
	searchTime    = 5 * time.Second // for a whole search
	// helloPatience limits the wait for the Hello of a peer that knows us. It holds its Hello back if it has a connection with our key.
	helloPatience = 250 * time.Millisecond
	maxHeld       = 8 // events of one connection; a peer sends only its Hello before it has ours

	// ownPrefix is followed by a target without a port. The value is the address at which our user's daemon was last found.
	ownPrefix = "own-daemon/"
)

// owners is the loop's knowledge of who runs the daemons that it dials. The zero value holds nothing back.
type owners struct {
	user   string // who runs this daemon
	search bool   // false if the user chose our port, which then stands for that of the targets too
	port   uint16
	pinned map[[32]byte]bool // keys of the peers of earlier runs

	// No search finds a daemon that has its port only for now.
	displaced bool     // this one has
	others    sync.Map // the keys of those that have

	dialled map[uint64]bool  // our outbound connections
	settled map[string]bool  // addresses that need no search, as the mesh has had a connection there
	held    map[string]*hold // by address
	ended   chan func()      // see later
	tasks   sync.WaitGroup

	of sync.Map // an ownedDaemon by dialled address; the only field that other goroutines use
}

// An ownedDaemon is what has answered at an address. The key identifies it also if the connection that remains is one that it dialled.
type ownedDaemon struct {
	owner string
	key   [32]byte
}

// A hold is the outcome of one dial, which the mesh has not seen yet.
type hold struct {
	target, address string
	events          []control.Event
	searching       bool
}

func (o *owners) open(m Memory, cfg config.Config) {
	o.user, o.search, o.port, o.pinned = userName(), cfg.PortFound, uint16(cfg.Port), keysOf(m.Mesh.Pins)
	o.displaced = cfg.LostPort != 0
	o.dialled, o.settled, o.held, o.ended = map[uint64]bool{}, map[string]bool{}, map[string]*hold{}, make(chan func())
	if m.Crashed || cfg.Resume { // the host returns to the network that it was in
		for _, address := range m.Mesh.Addresses {
			o.settled[address] = true
		}
	}
}

// userName returns the name of the user who runs this process. User IDs may differ between machines.
func userName() string {
	if u, err := user.Current(); err == nil && u.Username != "" {
		return u.Username
	}
	return cmp.Or(os.Getenv("LOGNAME"), "user "+strconv.Itoa(os.Geteuid())) // cron sets no other variable
}

// introduce adds our user's name to the Hello on a connection that the other end dialled. A displaced daemon says that instead, on all.
func (o *owners) introduce(s peer.Send) {
	switch hello := s.Message.GetHello(); {
	case hello == nil:
	case o.displaced:
		hello.Displaced = true
	case !o.dialled[uint64(s.Conn)]:
		hello.Owner = o.user
	}
}

// portlessAt returns the target without a port that is dialled at address if port is the default, or "".
func portlessAt(targets []string, address string, port uint16) string {
	for _, target := range targets {
		if at, _ := peer.ParseTarget(target, port); at == address && isPortless(target) {
			return target
		}
	}
	return ""
}

func isPortless(target string) bool {
	_, port, err := control.ParseTarget(target, 0)
	return err == nil && port == 0
}

// screen passes an event to the mesh, or holds it back until it is clear that the mesh should have it.
func (l *Loop) screen(ctx context.Context, ev control.Event) {
	o := &l.owners
	var address string
	switch ev := ev.(type) {
	case control.Up:
		if address = ev.Conn.Dialled; address != "" && o.dialled != nil {
			o.dialled[ev.Conn.ID()] = true
		}
	case control.Down:
		address = ev.Conn.Dialled
		delete(o.dialled, ev.Conn.ID())
	case control.Message:
		address = ev.Conn.Dialled
	case control.DialFailed:
		address = ev.Target
	}
	message, _ := ev.(control.Message)
	hello := message.Message.GetHello()
	if hello.GetDisplaced() {
		o.others.Store(message.Conn.Static, nil)
	} else if hello != nil {
		o.others.Delete(message.Conn.Static)
	}
	if hello != nil && address != "" {
		l.noteOwner(address, ownedDaemon{control.Owner(hello), message.Conn.Static})
	}
	h := o.held[address]
	if h == nil || !h.awaits(ev) {
		if !l.beginHold(ctx, address, ev) {
			l.deliver(ev)
		}
		return
	}
	h.events = append(h.events, ev)
	switch {
	case len(h.events) > maxHeld:
		l.release(h)
	case h.searching:
	case hello != nil && control.Owner(hello) != o.user:
		l.beginSearch(ctx, h)
	default:
		if hello != nil {
			l.Store.Keep(store.Save{Key: ownPrefix + h.target})
		}
		l.release(h)
	}
}

// conn returns the connection that is held, or nil if the dial has failed.
func (h *hold) conn() *control.Conn {
	up, _ := h.events[0].(control.Up)
	return up.Conn
}

// awaits reports whether ev belongs to the held connection, and not to an earlier one with the same address.
func (h *hold) awaits(ev control.Event) bool {
	m, _ := ev.(control.Message)
	down, _ := ev.(control.Down)
	return h.conn() != nil && h.conn() == cmp.Or(m.Conn, down.Conn)
}

// beginHold holds ev back if it is the outcome of dialling a target without a port, and reports whether it did.
func (l *Loop) beginHold(ctx context.Context, address string, ev control.Event) bool {
	o := &l.owners
	up, isUp := ev.(control.Up)
	failed, _ := ev.(control.DialFailed)
	_, resolved := errors.AsType[*control.DialError](failed.Err)
	if !o.search || !isUp && !resolved || o.settled[address] || o.held[address] != nil {
		return false
	}
	h := &hold{target: portlessAt(l.View.Load().Targets, address, peer.DefaultPort), address: address, events: []control.Event{ev}}
	if h.target == "" {
		return false
	}
	o.held[address] = h
	if !isUp {
		l.beginSearch(ctx, h)
		return true
	}
	patience := searchTime
	if key := up.Conn.Static; o.pinned[key] || l.isNeighbour(key) {
		patience = helloPatience
	}
	o.later(ctx, func() func() {
		wait.Sleep(ctx, patience)
		return func() {
			if !h.searching {
				l.release(h)
			}
		}
	})
	return true
}

func (l *Loop) isNeighbour(key [32]byte) bool {
	return slices.ContainsFunc(l.View.Load().Neighbours, func(n peer.Neighbour) bool { return n.X25519 == key })
}

// later runs task in a goroutine, and the function that it returns in the loop.
func (o *owners) later(ctx context.Context, task func() (then func())) {
	o.tasks.Go(func() {
		select {
		case o.ended <- task():
		case <-ctx.Done():
		}
	})
}

// beginSearch looks for our user's daemon on the host of a held target. If none answers, the one of an earlier search may be starting.
func (l *Loop) beginSearch(ctx context.Context, h *hold) {
	h.searching = true
	l.owners.later(ctx, func() func() {
		found := l.search(ctx, h.target)
		return func() {
			if found = cmp.Or(found, l.ownAddress(h.target)); found == "" {
				l.release(h)
			} else {
				l.retarget(h, found)
			}
		}
	})
}

// search returns the address of a daemon of our user on the target's host, at another port than the default, or "". A neighbour
// counts as our user's. Of several it prefers the one at our own port, then the lowest port.
func (l *Loop) search(ctx context.Context, target string) string {
	var asks sync.WaitGroup
	defer asks.Wait()
	ctx, cancel := context.WithTimeout(ctx, searchTime)
	defer cancel()
	var answers []chan string
	for _, port := range portsToSearch(l.owners.port) {
		answer := make(chan string, 1)
		answers = append(answers, answer)
		asks.Go(func() {
			defer close(answer)
			address, _ := peer.ParseTarget(target, port)
			displaced := false
			hello, err := l.Transport.Greeting(ctx, address, searchConnect, func(key [32]byte) bool {
				_, displaced = l.owners.others.Load(key)
				return l.isNeighbour(key)
			})
			ours := errors.Is(err, control.ErrJoined) || control.Owner(hello) == l.owners.user
			if ours && !displaced && !hello.GetDisplaced() {
				answer <- address
			}
		})
	}
	for _, answer := range answers {
		if address := <-answer; address != "" {
			return address
		}
	}
	return ""
}

// portsToSearch returns the ports that launch chooses if the default is taken, own first.
func portsToSearch(own uint16) (ports []uint16) {
	if own != peer.DefaultPort {
		ports = append(ports, own)
	}
	for i := uint16(1); i < searchPorts; i++ {
		if port := peer.DefaultPort + i*config.PortStep; port != own {
			ports = append(ports, port)
		}
	}
	return ports
}

// ownAddress returns where a search has last found our user's daemon for a target, or "".
func (l *Loop) ownAddress(target string) string {
	address, _ := l.Store.Get(ownPrefix + target)
	return string(address)
}

// release ends a hold, unless it has ended, and passes its events to the mesh.
func (l *Loop) release(h *hold) {
	if o := &l.owners; o.held[h.address] == h {
		delete(o.held, h.address)
		o.settled[h.address] = h.conn() != nil
		for _, ev := range h.events {
			l.deliver(ev)
		}
	}
}

// retarget ends a hold, unless it has ended, and replaces its target by address.
func (l *Loop) retarget(h *hold, address string) {
	if l.owners.held[h.address] != h {
		return
	}
	const reason = "this user's daemon is at another port"
	delete(l.owners.held, h.address)
	if c := h.conn(); c != nil {
		c.Close(reason)
	}
	targets := slices.Clone(l.View.Load().Targets)
	if i := slices.Index(targets, h.target); i >= 0 { // otherwise it was forgotten meanwhile
		l.Log.Info(reason, "target", h.target, "address", address)
		l.Store.Keep(store.Save{Key: ownPrefix + h.target, Value: []byte(address)})
		targets[i] = address
		l.Step(peer.Connect{Targets: targets, Replace: true})
	}
	l.Step(peer.DialFailed{Address: h.address, Reason: reason})
}

// amend returns the operator's input as it applies to targets that a search has replaced, or may replace.
func (l *Loop) amend(in peer.Input) peer.Input {
	switch in := in.(type) {
	case peer.Connect:
		for _, target := range in.Targets {
			address, _ := peer.ParseTarget(target, peer.DefaultPort)
			delete(l.owners.settled, address)
		}
	case peer.Forget:
		targets := slices.Clone(in.Targets)
		for _, target := range in.Targets {
			if address := l.ownAddress(target); address != "" {
				targets = append(targets, address)
				l.Store.Keep(store.Save{Key: ownPrefix + target})
			}
		}
		return peer.Forget{Targets: targets}
	}
	return in
}

// current returns the targets as the view has them: one that a search has replaced, by its address.
func (l *Loop) current(v *peer.View, targets []string) []string {
	targets = slices.Clone(targets)
	for i, target := range targets {
		if !slices.Contains(v.Targets, target) {
			targets[i] = cmp.Or(l.ownAddress(target), target)
		}
	}
	return targets
}

// noteOwner records whose daemon has answered at an address, if that may be a target's without a port.
func (l *Loop) noteOwner(address string, d ownedDaemon) {
	targets := l.View.Load().Targets
	if portlessAt(targets, address, peer.DefaultPort) != "" || portlessAt(targets, address, l.owners.port) != "" {
		l.owners.of.Store(address, d)
	}
}

// ownerWarnings returns a warning for each target that has no port and has led to another user's daemon.
func (l *Loop) ownerWarnings(v *peer.View) (warnings []string) {
	for _, target := range v.Targets {
		for _, port := range slices.Compact([]uint16{l.owners.port, peer.DefaultPort}) {
			address, _ := peer.ParseTarget(target, port)
			known, _ := l.owners.of.Load(address)
			if d, _ := known.(ownedDaemon); isPortless(target) && d.owner != "" && d.owner != l.owners.user && l.isNeighbour(d.key) {
				warnings = append(warnings, fmt.Sprintf("the daemon at %s belongs to user %s, and this host has joined its network. To join another daemon there, name its port: %s:PORT",
					address, d.owner, strings.TrimSuffix(address, fmt.Sprint(":", port))))
			}
		}
	}
	return warnings
}
