package main

import (
	"net"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/node"
)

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

// An origin is what a state directory without a claim tells about its machine. Releases up to 0.3.0 wrote no claims.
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

// loggedHost matches the host name in the nickname that a daemon logs at its start. See defaultNickname.
var loggedHost = regexp.MustCompile(`msg=running .*nickname=(?:\S*@)?([^\s:]+)`)

// ranHere reports whether the state in dir, which has no claim, is this machine's.
func ranHere(dir string) bool {
	m, kind := thisMachine()
	o := origin{ownDisk: kind != cardVirtual && onDisk(dir)}
	o.macs, o.otherSystem = node.LastMachine(dir)
	log := dirs{state: dir}.logPath()
	for _, match := range loggedHost.FindAllStringSubmatch(textOf(log+".1")+textOf(log), -1) {
		o.name = match[1]
	}
	var all []string
	interfaces, _ := net.Interfaces() // without them the other facts decide
	for _, i := range interfaces {
		all = append(all, i.HardwareAddr.String())
	}
	return o.ranHere(m, all)
}

// onDisk reports whether path is on a file system that only one machine can mount.
func onDisk(path string) bool {
	const zfsMagic = 0x2fc12fc1
	local := []uint32{
		unix.EXT4_SUPER_MAGIC, unix.XFS_SUPER_MAGIC, unix.BTRFS_SUPER_MAGIC, unix.F2FS_SUPER_MAGIC, unix.BCACHEFS_SUPER_MAGIC,
		unix.ECRYPTFS_SUPER_MAGIC, zfsMagic,
	}
	var fs unix.Statfs_t
	return unix.Statfs(path, &fs) == nil && slices.Contains(local, uint32(fs.Type))
}
