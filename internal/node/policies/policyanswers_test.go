package policies

import (
	"encoding/binary"
	"hash/maphash"
	"net/netip"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack/filter"
)

// Flags of TCP, and the two ends of a wire.
const (
	syn, ack           = 2, 0x10
	testClient, server = 0, 1
)

// wire sends packets between a client and a server on a bridge.
type wire struct {
	t      *testing.T
	host   *netlink.Host
	ends   [2]*kernelEnd
	number int
}

func newWire(t *testing.T) *wire {
	h := openBridge(t, netlink.Config{})
	return &wire{t: t, host: h, ends: [2]*kernelEnd{openEnd(t, h, "10.0.0.1/24"), openEnd(t, h, "10.0.0.2/24")}}
}

// talk is a protocol with the ports of client and server.
type talk struct {
	proto byte
	ports [2]uint16
}

func (w *wire) frame(k talk, from int, flags byte) []byte {
	ip := []byte{0x45, 0, 0, 40, 0, 0, 0, 0, 64, k.proto, 0, 0, 10, 0, 0, byte(1 + from), 10, 0, 0, byte(2 - from)}
	upper := make([]byte, 20)
	binary.BigEndian.PutUint16(upper, k.ports[from])
	binary.BigEndian.PutUint16(upper[2:], k.ports[1-from])
	upper[12], upper[13] = 0x50, flags
	return slices.Concat(w.ends[1-from].mac, w.ends[from].mac, []byte{8, 0}, ip, upper)
}

func (w *wire) passes(k talk, from int, flags byte) bool {
	w.t.Helper()
	w.number++
	return crosses(w.t, w.ends[from], w.ends[1-from], w.frame(k, from, flags), w.number)
}

func (w *wire) want(pass bool, k talk, from int, flags byte, what string) {
	w.t.Helper()
	if w.passes(k, from, flags) != pass {
		w.t.Errorf("%s, %v: passes is %v", what, k, !pass)
	}
}

func (w *wire) parse(text string) (*filter.Document, *filter.Members) {
	w.t.Helper()
	doc, err := filter.Parse("group client name c\ngroup server name s\ngroup other name o\n" + text + "\ndefault allow\n")
	if err != nil {
		w.t.Fatal(err)
	}
	members := filter.NewMembers(doc)
	for i, name := range []string{"c", "s", "o"} {
		members.Put(filter.Endpoint{ID: name, Names: []string{name}, Addrs: []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 0, byte(1 + i)})}})
	}
	return doc, members
}

// isolate sets a policy of pods. Its last rule denies, and names the pods that are selected.
func (w *wire) isolate(direction, rules string) {
	w.t.Helper()
	p := KernelPolicy(w.parse(rules))
	last := p.Rules[len(p.Rules)-1]
	if p.About = last.To; direction == "egress" {
		p.About = last.From
	}
	if err := w.host.SetPodPolicy(direction, p); err != nil {
		w.t.Fatal(err)
	}
}

var (
	datagrams = []byte{unix.IPPROTO_UDP, unix.IPPROTO_SCTP}
	allPorts  = [][2]uint16{{20000, 40000}, {45000, 40000}, {40000, 53}, {5000, 5000}}
)

func TestPodPoliciesDenyWhateverThePorts(t *testing.T) {
	for direction, rule := range map[string]string{"ingress": "deny * -> server", "egress": "deny client -> *"} {
		t.Run(direction, func(t *testing.T) {
			w := newWire(t)
			w.isolate(direction, rule)
			for _, ports := range allPorts {
				for _, proto := range datagrams {
					w.want(false, talk{proto, ports}, testClient, 0, "a datagram")
				}
				k := talk{unix.IPPROTO_TCP, ports}
				w.passes(k, testClient, ack) // it may be taken for an answer of an older connection
				w.want(false, k, testClient, syn, "a new connection")
			}
		})
	}
}

func TestPodPoliciesAllowWhateverThePorts(t *testing.T) {
	w := newWire(t)
	w.isolate("ingress", "allow client -> server\ndeny * -> client,server")
	w.isolate("egress", "allow client -> server\ndeny client,server -> *")
	for _, ports := range allPorts {
		for _, proto := range datagrams {
			k := talk{proto, ports}
			for began, answered := time.Now(), false; !answered; answered = w.passes(k, server, 0) { // the first second is special
				if !w.passes(k, testClient, 0) || time.Since(began) > 20*time.Second {
					t.Fatalf("%v gets no answer", k)
				}
			}
		}
	}
	k := talk{unix.IPPROTO_TCP, [2]uint16{20000, 40000}}
	w.want(true, k, testClient, syn, "SYN")
	w.want(true, k, server, syn|ack, "its answer")
	w.isolate("ingress", "allow client -> server tcp\ndeny * -> client,server")
	w.want(true, k, testClient, ack, "a known connection after a change")
}

// Connections are tracked before a policy selects their pods.
func TestPodsSelectedLater(t *testing.T) {
	w := newWire(t)
	w.isolate("ingress", "deny * -> other")
	var talks []talk
	for _, proto := range []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP} {
		k := talk{proto, [2]uint16{45000, 40000}}
		w.want(true, k, testClient, syn, "no policy selects the ends")
		talks = append(talks, k)
	}
	w.isolate("ingress", "deny * -> client")
	for _, k := range talks {
		w.want(true, k, server, ack, "an answer to an isolated client")
	}
	w.isolate("ingress", "deny * -> server")
	for _, k := range talks {
		w.want(false, k, server, ack, "an answer of an isolated server")
		w.want(false, k, testClient, ack, "its client")
	}
}

// An answer is the first packet that the first policy sees of a connection.
func TestConnectionsOlderThanPodPolicies(t *testing.T) {
	w := newWire(t)
	w.isolate("ingress", "allow client -> server tcp 80\ndeny * -> client,server")
	w.want(true, talk{unix.IPPROTO_TCP, [2]uint16{40000, 80}}, server, ack, "an answer that is allowed")
	w.isolate("ingress", "deny * -> server")
	k := talk{unix.IPPROTO_TCP, [2]uint16{40000, 81}}
	w.want(false, k, server, ack, "an answer that is denied")
	w.want(false, k, testClient, ack, "its client")
}

// A reply in flight when the first policy arrives opens no way to its client. After a second, ports no longer decide the direction.
func TestDatagramsOlderThanPodPolicies(t *testing.T) {
	w := newWire(t)
	k, began := talk{unix.IPPROTO_UDP, [2]uint16{40000, 53}}, time.Now()
	w.isolate("ingress", "deny * -> server")
	for open := false; !open; open = w.passes(k, testClient, 0) {
		if !w.passes(k, server, 0) || time.Since(began) > 20*time.Second {
			t.Fatal("the server cannot begin a flow")
		}
	}
	if took := time.Since(began); took < 900*time.Millisecond {
		t.Errorf("the client passes after %v", took)
	}
}

// Neither enforcer of the network's policy takes a TCP connection for one in the other direction.
func TestConnectionsKeepTheirDirection(t *testing.T) {
	w := newWire(t)
	flows, counts := filter.NewFlows(maphash.MakeSeed()), filter.NewCounts()
	var own *filter.Filter
	set := func(rule string) {
		doc, members := w.parse(rule)
		if err := w.host.SetPolicy(KernelPolicy(doc, members)); err != nil {
			t.Fatal(err)
		}
		own = filter.New(doc, members, netip.Prefix{}, flows, counts)
	}
	k := talk{unix.IPPROTO_TCP, [2]uint16{40000, 80}}
	want := func(pass bool, from int, flags byte, what string) {
		t.Helper()
		w.want(pass, k, from, flags, what+" in the kernel")
		if frame := w.frame(k, from, flags); own.Judge(1, 0, frame, len(frame)) != pass {
			t.Errorf("%s in user space: passes is %v", what, !pass)
		}
	}
	set("deny server -> client")
	want(true, testClient, syn, "SYN")
	want(true, server, syn|ack, "its answer")
	want(true, testClient, ack, "ACK")
	want(false, server, syn, "a connection the other way between the same ports")
	set("deny client -> server")
	want(false, server, ack, "an answer to what is denied now")
	want(false, server, ack, "its retransmission")
	want(false, testClient, ack, "the client")
	want(true, server, syn, "a connection the other way, which is allowed now")
	want(true, testClient, syn|ack, "its answer")
	set("deny client -> server tcp")
	want(true, server, ack, "the same after a change")
}
