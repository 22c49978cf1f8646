package netnstests

import (
	"fmt"
	"net"
	"os"
	"regexp"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// The tests in this file try every way onto a network with a failure at every step. An entrance is a row of that table, and an obstacle is a
// column. attempt.try has the checks of a cell. To save time, most entrances meet one obstacle for each step.
//
// These cells cannot be produced:
//   - The host and plain namespaces claim no service.
//   - A network with a number has no allocator and no names.
//   - `expose --network` chooses its address, and an engine's network takes one address for each subnet.
//   - A user's daemon enforces the policy without the kernel, and its own addresses conflict with no route.
//   - Nothing can be put into a namespace that an engine has yet to create.
//   - The catalogue refuses valid names only beyond 131,072 records. A state file without room for the names stands in for that.

// A set of obstacles.
type obstacles uint

const (
	addressUsed obstacles = 1 << iota
	secondUsed
	subnetFull
	diskRefuses
	tableRefused
	membersRefused
	tooManyAddresses
	interfaceExists
	mtuTooSmall
	routeInvalid
	subnetConflicts
	nameInvalid
	namesUnsaved
	serviceHeld

	kernelRefuses = tableRefused | membersRefused
	ofLabels      = serviceHeld | secondUsed | membersRefused | mtuTooSmall | namesUnsaved
	ofDrivers     = serviceHeld | addressUsed | membersRefused | namesUnsaved
)

func TestUndo(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	for _, e := range []entrance{
		{name: "attach", door: attachDoor, meets: ^(serviceHeld | routeInvalid | subnetConflicts)},
		{name: "attach again", door: attachDoor, again: true, meets: secondUsed | membersRefused | tooManyAddresses | namesUnsaved},
		{name: "attach as user", door: attachDoor, user: true, meets: secondUsed | tooManyAddresses | interfaceExists | namesUnsaved},
		{name: "attach to a number", door: numberDoor, network: numberedNetwork, again: true, meets: diskRefuses | membersRefused | interfaceExists},
		{name: "CNI", door: cniDoor, meets: serviceHeld | secondUsed | tableRefused | routeInvalid | namesUnsaved},
		{name: "CNI again", door: cniDoor, network: separateNetwork, again: true, meets: serviceHeld | routeInvalid},
		{
			name: "netavark", door: netavarkDoor, network: separateNetwork,
			meets: serviceHeld | subnetFull | diskRefuses | membersRefused | interfaceExists | namesUnsaved,
		},
		{name: "expose", door: exposeDoor, again: true, meets: secondUsed | membersRefused | tooManyAddresses | subnetConflicts | namesUnsaved},
		{name: "expose as user", door: exposeDoor, user: true, meets: addressUsed | tooManyAddresses | namesUnsaved},
		{name: "expose in a network", door: exposeDoor, network: separateNetwork, meets: subnetFull | tableRefused | subnetConflicts | namesUnsaved},
		{name: "expose in a network as user", door: exposeDoor, network: separateNetwork, user: true, again: true, meets: subnetFull | namesUnsaved},
	} {
		t.Run(e.name, func(t *testing.T) {
			t.Parallel()
			plainStage(t, e).tryAll(t)
		})
	}
}

func TestDockerUndo(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	needs(t, "dockerd", "docker", "busybox")
	tryOnEngine(t, engineHost{engine: "docker"},
		entrance{name: "attach", door: runningDoor, meets: serviceHeld | namesUnsaved},
		entrance{name: "proxy", door: startDoor, proxied: true, meets: ofLabels},
		entrance{name: "label", door: startDoor, meets: ofLabels, late: ofLabels},
		entrance{name: "network", door: startDoor, network: separateNetwork, meets: ofDrivers, late: namesUnsaved},
		entrance{name: "network connect", door: connectDoor, network: separateNetwork, again: true, meets: membersRefused | subnetConflicts},
	)
}

// The netavark plugin runs without root here. TestUndo has root's.
func TestPodmanUndo(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	tryOnEngine(t, engineHost{engine: "podman"}, entrance{name: "hook", door: startDoor, meets: ofLabels})
	tryOnEngine(t, engineHost{engine: "podman", user: true},
		entrance{name: "network as user", door: startDoor, network: separateNetwork, user: true, meets: ofDrivers},
	)
}

// An obstacle makes one step fail.
type obstacle struct {
	is   obstacles
	name string
	why  string // a regular expression for the error or the problem
	// raise changes the host or the request. The returned function removes the cause.
	raise func(t *testing.T, a *attempt) (remove func())
}

// allObstacles ends with those that enlarge the state file, and then the claim, because its cause goes with the other host.
var allObstacles = []obstacle{
	{addressUsed, "addresses: in use", "is in use|is already owned", func(t *testing.T, a *attempt) func() {
		return a.squat(t, a.addresses[0])
	}},
	{secondUsed, "addresses: the second in use", "is in use|is already owned", func(t *testing.T, a *attempt) func() {
		a.addresses = append(a.addresses, a.at(99))
		return a.squat(t, a.at(99))
	}},
	{subnetFull, "addresses: none free", "no peer has a free address|all addresses of .* are in use", func(t *testing.T, a *attempt) func() {
		a.addresses = nil
		return a.squat(t, a.at(4), a.at(5), a.at(6), a.at(7))
	}},
	{diskRefuses, "any: nothing can be saved", "file too large", func(t *testing.T, a *attempt) func() {
		return a.limitFiles(t, int64(2*os.Getpagesize())) // the state file's header
	}},
	{tableRefused, "policy: table refused", unenforceable, func(t *testing.T, a *attempt) func() {
		relent := refusePolicy(t, a.bridgeNS(t))
		good(t, a.peer.Policy(a.policy(t)+"deny suspects -> * sctp\n"))
		return relent
	}},
	{membersRefused, "policy: members refused", unenforceable, func(t *testing.T, a *attempt) func() {
		return refusePolicy(t, a.bridgeNS(t))
	}},
	{interfaceExists, "wire: the interface exists", "exists", func(t *testing.T, a *attempt) func() {
		return foreignLink(t, a.inside, a.dev)
	}},
	{mtuTooSmall, "wire: no IPv6", "fd00:9::2", func(_ *testing.T, a *attempt) func() {
		was := a.wish
		a.addresses = []string{"fd00:9::2"}
		a.mtu = "1000"
		return func() { a.wish = was }
	}},
	{routeInvalid, "wire: a bad route", "add the route to", func(_ *testing.T, a *attempt) func() {
		a.gateway = a.at(255) // the broadcast address
		return func() { a.gateway = a.at(witnessAt) }
	}},
	{subnetConflicts, "wire: a conflicting route", "in that subnet already|is in the subnet|conflicts with", func(t *testing.T, a *attempt) func() {
		remove := foreignLink(t, a.inside, "other")
		must(t, a.inside.AddAddr("other", a.at(250)+"/24"), a.inside.Up("other"))
		return remove
	}},
	{nameInvalid, "names: invalid", "invalid name", func(_ *testing.T, a *attempt) func() {
		a.aliases = []string{"no!name.weave.local"}
		return func() { a.aliases = nil }
	}},
	{namesUnsaved, "names: no room", "file too large", func(t *testing.T, a *attempt) func() {
		info, err := os.Stat(a.stateFile)
		must(t, err)
		// The file may double once, for the earlier steps. A name's record takes over 400 bytes, because pages are filled by half.
		room := 2 * info.Size()
		count := room / 400
		if a.network == "" { // it has a second record for IPv6
			count /= 2
		}
		for i := range count {
			a.aliases = append(a.aliases, fmt.Sprintf("n%d.weave.local", i))
		}
		return a.limitFiles(t, room)
	}},
	{tooManyAddresses, "policy: too many addresses", `policy.*\b64\b|\b64\b.*policy`, func(_ *testing.T, a *attempt) func() {
		for i := range 64 {
			a.addresses = append(a.addresses, a.at(100+i))
		}
		return func() { a.addresses = a.addresses[:1] }
	}},
	{serviceHeld, "claim: another host has the service", "belongs to", func(t *testing.T, a *attempt) func() {
		_, err := a.onPeer(t, a.name, map[string]string{"weave.single": "true"}, a.at(98))
		must(t, err)
		a.awaitName(t)
		return func() {
			good(t, a.peer.Weave("reset", "--force"))
			a.awaitNoProblem(t, "belongs to")
		}
	}},
}

// foreignLink creates an interface that is not weave's.
func foreignLink(t *testing.T, n *lab.NS, name string) (remove func()) {
	t.Helper()
	bridge := &netlink.Bridge{Name: name}
	must(t, n.Do(func() error { return netlink.LinkAdd(bridge) }))
	return func() { must(t, n.WithLink(name, (*netlink.Handle).LinkDel)) }
}

// limitFiles makes the daemon's writes fail beyond an offset. Unlike a full disk, that does not depend on the state file's free pages.
func (s *stage) limitFiles(t *testing.T, size int64) (lift func()) {
	t.Helper()
	conn, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: s.socket()})
	must(t, err)
	defer conn.Close()
	file, err := conn.File()
	must(t, err)
	defer file.Close()
	daemon, err := unix.GetsockoptUcred(int(file.Fd()), unix.SOL_SOCKET, unix.SO_PEERCRED)
	must(t, err)
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", daemon.Pid))
	must(t, err)
	pid := regexp.MustCompile(`(?m)^NSpid:.*\t(\d+)$`).FindSubmatch(status)[1] // as its own host sees it
	good(t, s.as(words("prlimit --pid %s --fsize=%d:", pid, size)...))
	return func() { good(t, s.as(words("prlimit --pid %s --fsize=unlimited:", pid)...)) }
}
