package netnstests

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"

	"weave.example/weave/netns-tests/lab"
)

// modelNets are the subnets that random rules and weave.allow-out name: the world's addresses for two places, for one, for all, and for none.
var modelNets = []string{"203.0.113.0/29", "203.0.113.9/32", "0.0.0.0/0", "198.51.100.0/24"}

// modelPeers are the peers that weave.allow-from names.
var modelPeers = []string{"api", "store", "api", "store", "shop/api", "blog/store", "data", "job-*", "host:host1", "host:host2", "10.9.0.10/31", "*"}

// A modelEntry is an entry of a label. Without a protocol it is for all ports, and otherwise for talkPort.
type modelEntry struct {
	peers []string
	proto string
}

// A modelLabel is weave.allow-from or weave.allow-out. It is nil if a container has none, and empty for the value none.
type modelLabel []modelEntry

// randomLabel returns a label that names some of the peers, or nil.
func randomLabel(rng *rand.Rand, peers []string) modelLabel {
	if rng.IntN(2) == 0 {
		return nil
	}
	label := modelLabel{}
	for range rng.IntN(4) {
		e := modelEntry{proto: []string{"", "tcp", "udp"}[rng.IntN(3)]}
		for range 1 + rng.IntN(2) {
			e.peers = append(e.peers, peers[rng.IntN(len(peers))])
		}
		label = append(label, e)
	}
	return label
}

func (l modelLabel) text() string {
	if len(l) == 0 {
		return "none"
	}
	var texts []string
	for _, e := range l {
		text := strings.Join(e.peers, ",")
		if e.proto != "" {
			text += fmt.Sprint(" ", e.proto, " ", talkPort)
		}
		texts = append(texts, text)
	}
	return strings.Join(texts, "; ")
}

// allows reports whether the label of a container in a project lets a flow with a peer begin.
func (l modelLabel) allows(project string, peer *figure, proto string, serving bool) bool {
	return l == nil || slices.ContainsFunc(l, func(e modelEntry) bool {
		return (e.proto == "" || e.proto == proto && serving) && slices.ContainsFunc(e.peers, func(word string) bool { return peer.is(word, project) })
	})
}

// is reports whether a word in the labels of a project names the figure.
func (f *figure) is(word, project string) bool {
	if subnet, err := netip.ParsePrefix(word); err == nil {
		return subnet.Contains(f.addr)
	}
	if name, ok := strings.CutPrefix(word, "host:"); ok {
		return f.isHost && f.name == name
	}
	if strings.Contains(word, "/") {
		return word == f.project+"/"+f.service
	}
	named := word == f.service || word == f.alias || word == "job-*" && strings.HasPrefix(f.name, "job-")
	return word == "*" || named && (f.project == project || f.project == "")
}

// drawLabels gives a container a random project, service and labels. Two projects have the same services.
func (f *figure) drawLabels(rng *rand.Rand) {
	f.project = []string{"shop", "shop", "blog", ""}[rng.IntN(4)]
	if f.project != "" {
		f.service = []string{"api", "store"}[rng.IntN(2)]
		f.labels["com.docker.compose.project"] = f.project
		f.labels["com.docker.compose.service"] = f.service
		f.labels["com.docker.compose.container-number"] = "1"
	}
	f.accepts = randomLabel(rng, modelPeers)
	f.reaches = randomLabel(rng, modelNets)
	for key, label := range map[string]modelLabel{"weave.allow-from": f.accepts, "weave.allow-out": f.reaches} {
		if label != nil {
			f.labels[key] = label.text()
		}
	}
}

func (f *figure) String() string {
	if f.labels == nil {
		return f.name
	}
	return fmt.Sprintf("%s (%v on host%d, %s/%s, alias %q, trust=%s, from %q, out %q, %d labels)", f.name, f.addr, f.host+1, f.project, f.service,
		f.alias, f.labels["trust"], f.labels["weave.allow-from"], f.labels["weave.allow-out"], len(f.labels))
}

// The world is a talker outside weave's networks. Each container has a link to it, as an engine's own interface is.
const worldName, worldLink = "the world", "outside"

func (f *figure) isWorld() bool { return f.name == worldName }

// worldAddr and publishedAddr return the addresses of the world and of the container, on the link of a place.
func worldAddr(place int) netip.Addr     { return netip.AddrFrom4([4]byte{203, 0, 113, byte(4*place + 1)}) }
func publishedAddr(place int) netip.Addr { return worldAddr(place).Next() }

// addWorld starts the world, which is also a client of every container.
func (m *model) addWorld(h *lab.Host) {
	c, err := h.NewContainer()
	must(m.t, err)
	m.world = &figure{name: worldName}
	m.start(m.world, c.NS, []netip.Addr{publishedAddr(0), publishedAddr(1), publishedAddr(2), publishedAddr(3)})
}

// link connects a container to the world. Its own end has no address yet.
func (m *model) link(f *figure) {
	name := fmt.Sprint("place", f.place)
	must(m.t, lab.Veth(m.world.ns, name, f.ns, worldLink, 1500), m.world.ns.AddAddr(name, worldAddr(f.place).String()+"/30"))
}

// unlink undoes link at once. The kernel would do so only some time after the namespace has ended.
func (m *model) unlink(f *figure) error { return f.ns.WithLink(worldLink, (*netlink.Handle).LinkDel) }
