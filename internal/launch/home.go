package launch

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"

	"weave.example/weave/internal/node"
	"weave.example/weave/internal/util/fileutil"
)

// A home is a user's default state directory. Machines may share it, as on a cluster, so each claims a directory at its first launch: the
// first one the home itself, the others one beside it.
//
//	~/.local/state/weave/machine         host1
//	~/.local/state/weave@host2/machine   host2
type home string

const (
	claimFile = "machine" // describes the machine that a state directory belongs to; a reset keeps it
	maxLabel  = 24        // bytes of a host name in a directory's name; the path of a socket has at most 107
)

// homeOf returns the home that a state directory was claimed in, or "" if it has no claim.
func homeOf(state string) home {
	if !claimed(state) {
		return ""
	}
	name, _, _ := strings.Cut(filepath.Base(state), "@")
	return home(filepath.Join(filepath.Dir(state), name))
}

func claimed(dir string) bool { return fileutil.Exists(filepath.Join(dir, claimFile)) }

func claimOf(dir string) machine { return parseMachine(fileutil.Text(filepath.Join(dir, claimFile))) }

// all returns the home and the claimed directories beside it.
func (h home) all() []string {
	all, parent := []string{string(h)}, filepath.Dir(string(h))
	entries, _ := os.ReadDir(parent) // it may not exist yet
	for _, e := range entries {
		if dir := filepath.Join(parent, e.Name()); strings.HasPrefix(dir, string(h)+"@") && claimed(dir) {
			all = append(all, dir)
		}
	}
	return all
}

// find returns the state directory of the machine m, or the one that it would claim. ranHere judges state that has no claim.
func (h home) find(m machine, ranHere func(dir string) bool) string {
	// Decide this first. If a concurrent launch of this machine claims the home later, the search below or claim notices.
	free := !claimed(string(h))
	all, named := h.all(), ""
	for _, dir := range all {
		switch c := claimOf(dir); {
		case m.hasCard(c.macs):
			return dir
		case named == "" && c.name != "" && c.name == m.name:
			named = dir
		}
	}
	if named != "" {
		return named
	}
	if free && (!Dirs{State: string(h)}.Launched() || ranHere(string(h))) {
		return string(h)
	}
	label, _, _ := strings.Cut(strings.ReplaceAll(m.name, "/", "-"), ".")
	first := fmt.Sprintf("%s@%.*s", h, maxLabel, label)
	dir := first
	for n := 2; slices.Contains(all, dir); n++ {
		dir = fmt.Sprint(first, "-", n)
	}
	return dir
}

// claim is like find, but also records that the directory is m's, and reports whether it was not before. Of several machines that claim
// one directory at once, one gets it.
func (h home) claim(m machine, ranHere func(dir string) bool) (dir string, isNew bool) {
	for lost := ""; ; lost = dir {
		dir = h.find(m, ranHere)
		path := filepath.Join(dir, claimFile)
		// Failures do not end the launch: the daemon runs on a full or read-only disk, and reports other faults of its directory.
		if c := claimOf(dir); m.hasCard(c.macs) || c.name == m.name {
			_ = fileutil.Replace(path, m.String(), 0o600) // follow a change of the name or the cards
			return dir, false
		}
		err := cmp.Or(os.MkdirAll(string(h), 0o700), os.MkdirAll(dir, 0o700)) // Podman's hook does nothing unless the home exists
		if err == nil {
			err = fileutil.Create(path, m.String(), 0o600)
		}
		if !errors.Is(err, fs.ErrExist) || dir == lost {
			return dir, err == nil
		}
	}
}

// ClaimState makes the state directory this machine's, unless the user has chosen it. It tells the user of a new directory beside the home.
func (h *Host) ClaimState() (err error) {
	shared := h.Dirs.home
	if shared == "" || os.Getenv("WEAVE_STATE_DIR") != "" {
		return nil
	}
	m, _ := thisMachine()
	if dir, isNew := shared.claim(m, ranHere); isNew && dir != string(shared) {
		h.Say(fmt.Sprintf("this machine keeps its state in %s, as %s belongs to %s", dir, shared, MachineName(string(shared))))
	}
	h.Dirs, err = FindDirs()
	return err
}

// MachineName returns the name of the machine that a state directory belongs to, for messages.
func MachineName(dir string) string { return cmp.Or(claimOf(dir).name, "another machine") }

// Others returns the state directories of the other machines that share the home and have state.
func (d Dirs) Others() []string {
	if d.home == "" {
		return nil
	}
	return slices.DeleteFunc(d.home.all(), func(dir string) bool { return dir == d.State || !Dirs{State: dir}.Launched() })
}

// moved returns d with another state directory. A run directory inside the state directory moves along.
func (d Dirs) moved(state string) Dirs {
	inside := d.Run == d.ownRun()
	if d.State = state; inside {
		d.Run = d.ownRun()
	}
	return d
}

// ForAllMachines returns the directories as files in a shared home name them. OnThisMachine is its inverse.
func (d Dirs) ForAllMachines() Dirs { return d.moved(cmp.Or(string(d.home), d.State)) }

// OnThisMachine returns this machine's directories for those that a file in a shared home names.
func (d Dirs) OnThisMachine() Dirs {
	h := home(d.State)
	if !claimed(d.State) && len(h.all()) == 1 {
		return d
	}
	m, _ := thisMachine()
	mine := d.moved(h.find(m, ranHere))
	if !mine.Launched() && heldNote(d.lockPath()) == d.State {
		return d // the host name has changed since the launch, and Podman's network namespace hides the cards
	}
	mine.Run = mine.daemonRun(false)
	return mine
}

// A machine is known by its network cards or by its host name, so either may change. /etc/machine-id is of no use: the nodes of a cluster
// may share one, or get a new one at each boot.
type machine struct {
	name string
	macs []string // of its network cards
}

// parseMachine is the inverse of machine.String.
func parseMachine(text string) machine {
	name, macs, _ := strings.Cut(text, "\n")
	return machine{strings.TrimSpace(name), strings.Fields(macs)}
}

// String returns one line for the name and one for each card.
func (m machine) String() string {
	return strings.Join(append([]string{m.name}, m.macs...), "\n") + "\n"
}

func (m machine) hasCard(macs []string) bool {
	return slices.ContainsFunc(m.macs, func(mac string) bool { return slices.Contains(macs, mac) })
}

// Kinds of interface, by how well their addresses identify a machine. Bridges and bonds have none of their own: systemd derives those from
// the machine ID.
const (
	cardBurntIn = iota // a device with an address from its maker
	cardLocal          // a device with a locally administered address: of a virtual machine, or the same in every management controller
	cardVirtual        // the interface of a container
	cardKinds
)

// thisMachine describes the local machine by the best kind of card that it has, and returns that kind.
func thisMachine() (m machine, kind int) {
	m.name, _ = os.Hostname()      // without a name the cards decide
	links, _ := netlink.LinkList() // and vice versa
	var cards [cardKinds][]string
	for _, link := range links {
		mac := link.Attrs().PermHWAddr // Wi-Fi may use a random address for each network
		if len(mac) == 0 {
			mac = link.Attrs().HardwareAddr
		}
		switch t := link.Type(); {
		case !slices.ContainsFunc(mac, func(b byte) bool { return b != 0 }):
		case t == "device" && mac[0]&2 == 0:
			cards[cardBurntIn] = append(cards[cardBurntIn], mac.String())
		case t == "device":
			cards[cardLocal] = append(cards[cardLocal], mac.String())
		case t == "veth" || t == "macvlan":
			cards[cardVirtual] = append(cards[cardVirtual], mac.String())
		}
	}
	for kind = range cards {
		if m.macs = slices.Sorted(slices.Values(cards[kind])); len(m.macs) > 0 {
			break
		}
	}
	return m, kind
}

// An origin is what a state directory without a claim tells about its machine.
type origin struct {
	macs        []string // of the interfaces that had addresses, virtual ones too
	otherSystem bool     // the machine ID differs from this machine's
	name        string   // the host name in the last nickname in the log
	ownDisk     bool     // the directory is on a disk of this machine, which is not a container
}

// ranHere reports whether the state last ran on the machine m, whose interfaces have the addresses all.
func (o origin) ranHere(m machine, all []string) bool {
	switch {
	case m.hasCard(o.macs), o.name != "" && o.name == m.name, o.ownDisk && !o.otherSystem:
		return true
	case len(o.macs) > 0:
		return !slices.ContainsFunc(o.macs, func(mac string) bool { return !slices.Contains(all, mac) })
	}
	return o.name == "" && !o.otherSystem
}

// loggedHost matches the host name in the nickname that a daemon logs at its start. See DefaultNickname.
var loggedHost = regexp.MustCompile(`msg=running .*nickname=(?:\S*@)?([^\s:]+)`)

// ranHere reports whether the state in dir, which has no claim, is this machine's.
func ranHere(dir string) bool {
	m, kind := thisMachine()
	o := origin{ownDisk: kind != cardVirtual && fileutil.OnDisk(dir)}
	o.macs, o.otherSystem = node.LastMachine(dir)
	log := Dirs{State: dir}.logPath()
	for _, match := range loggedHost.FindAllStringSubmatch(fileutil.Text(log+".1")+fileutil.Text(log), -1) {
		o.name = match[1]
	}
	var all []string
	interfaces, _ := net.Interfaces() // without them the other facts decide
	for _, i := range interfaces {
		all = append(all, i.HardwareAddr.String())
	}
	return o.ranHere(m, all)
}
