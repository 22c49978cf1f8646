package policies

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	goruntime "runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/nstest"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/tally"
)

// kernelEnd is a namespace on a bridge, with a socket that sends and sees frames.
type kernelEnd struct {
	path string
	mac  net.HardwareAddr
	fd   int
}

// visit calls fn in a namespace.
func visit(t testing.TB, path string, fn func() error) {
	t.Helper()
	done := make(chan error, 1)
	go func() {
		goruntime.LockOSThread()
		f, err := os.Open(path)
		if err == nil {
			err = unix.Setns(int(f.Fd()), unix.CLONE_NEWNET)
			f.Close()
		}
		if err == nil {
			err = fn()
		}
		done <- err
	}()
	if err := <-done; err != nil {
		t.Fatal(err)
	}
}

func openEnd(t testing.TB, h *netlink.Host, addrs ...string) *kernelEnd {
	t.Helper()
	e := &kernelEnd{path: nstest.New(t, func() error {
		return os.WriteFile("/proc/sys/net/ipv6/conf/default/disable_ipv6", []byte("1"), 0) // so that the kernel sends no frames itself
	})}
	target, err := h.Resolve(e.path)
	if err != nil {
		t.Fatal(err)
	}
	at := runtime.Attachment{ID: "test", Target: target, MAC: someMAC()}
	for _, a := range addrs {
		at.Addresses = append(at.Addresses, netip.MustParsePrefix(a))
	}
	if _, err := h.Attach(t.Context(), at); err != nil {
		t.Fatal(err)
	}
	e.mac = at.MAC[:]
	visit(t, e.path, func() error {
		link, err := net.InterfaceByName(runtime.Inner)
		if err != nil {
			return err
		}
		all := uint16(unix.ETH_P_ALL)<<8 | uint16(unix.ETH_P_ALL)>>8
		if e.fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, int(all)); err != nil {
			return err
		}
		wait := unix.NsecToTimeval((5 * time.Second).Nanoseconds())
		return errorsJoin(unix.Bind(e.fd, &unix.SockaddrLinklayer{Protocol: all, Ifindex: link.Index}),
			unix.SetsockoptTimeval(e.fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &wait),
			unix.SetsockoptInt(e.fd, unix.SOL_PACKET, unix.PACKET_IGNORE_OUTGOING, 1))
	})
	t.Cleanup(func() { unix.Close(e.fd) })
	return e
}

func errorsJoin(errs ...error) error {
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// crosses sends a frame followed by one that always passes, and reports whether the first arrived.
func crosses(t *testing.T, from, to *kernelEnd, frame []byte, number int) bool {
	t.Helper()
	marker := slices.Concat(to.mac, from.mac, []byte{8, 6, 0, 1, 8, 0, 6, 4, 0, 9}, make([]byte, 16))
	marker = binary.BigEndian.AppendUint32(marker, uint32(number))
	for _, f := range [][]byte{frame, marker} {
		if _, err := unix.Write(from.fd, f); err != nil {
			t.Fatal(err)
		}
	}
	buf := make([]byte, 4096)
	arrived := false
	for {
		n, err := unix.Read(to.fd, buf)
		if err == unix.EINTR { // with a time limit, reading is not restarted after a signal of Go's scheduler (signal(7))
			continue
		}
		if err != nil {
			t.Fatalf("the frame that always passes did not come: %v", err)
		}
		if bytes.Equal(buf[:n], marker) {
			return arrived
		}
		// The kernel strips the VLAN tag from captured frames.
		arrived = arrived || bytes.Equal(buf[:n], frame) || n > 30 && bytes.HasSuffix(frame, buf[14:n])
	}
}

// forge makes frames of all kinds, most of them of a few flows.
type forge struct {
	rng   *rand.Rand
	addrs [2][2]string // of the two ends, by family
}

func (f *forge) pick(list ...uint16) uint16 { return list[f.rng.IntN(len(list))] }

// upper returns a random IP payload.
func (f *forge) upper(v6 bool) (proto byte, body []byte) {
	switch f.rng.IntN(12) {
	case 0, 1, 2, 3, 4:
		b := make([]byte, 20)
		binary.BigEndian.PutUint16(b, f.pick(80, 81, 50000))
		binary.BigEndian.PutUint16(b[2:], f.pick(80, 81, 50000))
		b[12], b[13] = 0x50, byte(f.pick(2, 0x10, 0x10, 0x18, 0x11, 4))
		return 6, b
	case 5, 6:
		b := make([]byte, 16)
		binary.BigEndian.PutUint16(b, f.pick(53, 80, 81, 67, 68, 546, 547))
		binary.BigEndian.PutUint16(b[2:], f.pick(53, 80, 81, 67, 68, 546, 547))
		return 17, b
	case 7, 8:
		kind := f.pick(0, 8)
		if v6 {
			kind = f.pick(128, 129)
		}
		return f.icmp(v6), []byte{byte(kind), 0, 0, 0, 0, byte(f.pick(1, 2)), 0, 1, 0, 0}
	case 9:
		kind := f.pick(3, 11, 5, 13)
		if v6 {
			kind = f.pick(1, 2, 3, 134, 135, 143, 200)
		}
		about, _ := f.packet(v6, f.rng.IntN(2), true)
		return f.icmp(v6), append([]byte{byte(kind), 1, 0, 0, 0, 0, 0, 0}, about...)
	case 10:
		return byte(f.pick(47, 50, 132, 2)), []byte{0, 80, 0, 81, 1, 2, 3, 4, 0, 0, 0, 0}
	}
	short := []uint16{6, 17, 132}
	if v6 { // an end would answer an unknown protocol over IPv4
		short = append(short, 47)
	}
	return byte(f.pick(short...)), []byte{0, 80, 0}[:f.rng.IntN(4)]
}

func (f *forge) icmp(v6 bool) byte {
	if v6 {
		return 58
	}
	return 1
}

// packet is an IP packet from one of the ends to the other.
func (f *forge) packet(v6 bool, from int, plain bool) ([]byte, uint16) {
	src, dst := netip.MustParseAddr(f.addrs[from][oneIf(v6)]), netip.MustParseAddr(f.addrs[1-from][oneIf(v6)])
	var proto byte
	var body []byte
	for proto, body = f.upper(v6); plain && (proto == 1 || proto == 58) && len(body) > 10; proto, body = f.upper(v6) {
	}
	odd := f.rng.IntN(6)
	if plain {
		odd = 9
	}
	if !v6 {
		h := []byte{0x45, 0, 0, 0, 0, byte(f.pick(1, 2)), 0, 0, 64, proto, 0, 0}
		if odd == 0 {
			binary.BigEndian.PutUint16(h[6:], f.pick(0x2000, 0x2000, 2, 0x2003, 0x4000))
		}
		binary.BigEndian.PutUint16(h[2:], uint16(20+len(body)))
		h = append(append(h, src.AsSlice()...), dst.AsSlice()...)
		var sum uint32
		for i := 0; i < 20; i += 2 {
			sum += uint32(binary.BigEndian.Uint16(h[i:]))
		}
		binary.BigEndian.PutUint16(h[10:], ^uint16(sum+sum>>16))
		return append(h, body...), unix.ETH_P_IP
	}
	switch odd {
	case 0, 1: // a fragment
		head := []byte{proto, 0, 0, 0, 0, 0, 0, byte(f.pick(1, 2))}
		binary.BigEndian.PutUint16(head[2:], f.pick(1, 1, 16, 0))
		proto, body = 44, append(head, body...)
	case 2: // options
		for range f.rng.IntN(3) + 1 {
			proto, body = byte(f.pick(60, 60, 43)), append([]byte{proto, 0, 1, 4, 0, 0, 0, 0}, body...)
		}
	}
	h := []byte{0x60, 0, 0, 0, 0, byte(len(body)), proto, 64}
	return slices.Concat(h, src.AsSlice(), dst.AsSlice(), body), unix.ETH_P_IPV6
}

// frame returns a packet in a frame, or an unusual frame.
func (f *forge) frame(from, to *kernelEnd, number int) []byte {
	packet, kind := f.packet(f.rng.IntN(2) == 1, number, false)
	frame := binary.BigEndian.AppendUint16(slices.Concat(to.mac, from.mac), kind)
	switch f.rng.IntN(20) {
	case 0:
		frame = append(slices.Concat(frame[:12], []byte{0x81, 0, 0, 5}), frame[12:]...)
	case 1:
		binary.BigEndian.PutUint16(frame[12:], f.pick(0x88b5, 0x88a8))
	}
	return append(frame, packet...)
}

// openBridge creates an isolated host with a bridge.
func openBridge(t *testing.T, cfg netlink.Config) *netlink.Host {
	t.Helper()
	cfg.Namespace = nstest.New(t, func() error {
		for _, key := range []string{"iptables", "ip6tables"} { // or the kernel drops truncated packets before the policy sees them
			if err := unlessMissing(os.WriteFile("/proc/sys/net/bridge/bridge-nf-call-"+key, []byte("0"), 0)); err != nil {
				return err
			}
		}
		return nil
	})
	h, err := netlink.Open(cfg, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(h.Close)
	if err := h.EnsureBridge(); err != nil {
		t.Fatal(err)
	}
	return h
}

// manyRules returns enough rules that no enforcer searches them linearly. Some match the two ends of the test.
func manyRules(n int, service string) string {
	var b strings.Builder
	b.WriteString("group w name web\ngroup d name db,other\ngroup o name other\n")
	for i := range n {
		fmt.Fprintf(&b, "group g%d name x%d\n", i, i)
		switch {
		case i%12 == 5:
			fmt.Fprintf(&b, "allow w -> %s tcp,udp %d\n", []string{"d", "o"}[i%2], 70+i%15)
		case i%12 == 9:
			fmt.Fprintf(&b, "%s d -> w%s\n", []string{"allow", "deny"}[i/12%2], service)
		case service == "":
			fmt.Fprintf(&b, "deny g%d -> * tcp %d-%d\n", i, 40+i, 50+2*i)
		default:
			fmt.Fprintf(&b, "allow g%d -> d\n", i)
		}
	}
	return b.String()
}

// A kernelCase is a policy, with the labels weave.allow-from of the two ends.
type kernelCase struct {
	text    string // "" for no policy
	web, db string // "" for no label
	others  int    // further labelled services
}

// document returns the case's rules, and gives the two ends their labels.
func (c kernelCase) document(t *testing.T, ends []filter.Endpoint) (doc *filter.Document) {
	t.Helper()
	if c.text != "" {
		var err error
		if doc, err = filter.Parse(c.text); err != nil {
			t.Fatal(err)
		}
	}
	var claims []filter.Claim
	for i, value := range []string{c.web, c.db} {
		ends[i].Labels = nil
		if value != "" {
			ends[i].Labels = map[string]string{filter.LabelFrom: value, "app": ends[i].ID}
			claims = append(claims, ends[i].Claim(filter.LabelFrom))
		}
	}
	for i := range c.others { // half of them sort before the ends; those on port 80 fill a leaf, which then needs a further level of chains
		value := fmt.Sprintf("web,x%d tcp 80; 10.1.%d.0/24,fd01:%d::/64 tcp,udp %d", i, i, i, 2000+i)
		claims = append(claims, filter.Claim{Service: fmt.Sprint([]string{"A", "z"}[i%2], i), Value: value})
	}
	return doc.WithClaims(claims)
}

// deepRules returns n rules with the deepest plan: leaves by port, with runs by address inside them.
func deepRules(n int) string {
	var b strings.Builder
	b.WriteString("group w name web\n")
	for i := range n - 2 {
		fmt.Fprintf(&b, "deny %s -> * tcp %d\n", []string{fmt.Sprintf("10.2.%d.%d", i/250, i%250), fmt.Sprintf("fd02::%d", i)}[i%2], 80+i%80)
	}
	return b.String() + "deny w -> * tcp 81\nallow * -> * tcp 80\n"
}

// deepLabel returns a label whose rules have the deepest plan, and end with some entries.
func deepLabel(last string) string {
	var b strings.Builder
	for i := range 60 {
		fmt.Fprintf(&b, "x%d tcp %d; ", i, 80+i/40*1000)
	}
	return b.String() + last
}

var plainCases = []kernelCase{
	{text: "group w name web\ngroup d name db\nallow w -> d tcp,udp 80\nallow w -> d icmp\ndefault deny\n"},
	{text: "group w name web\ngroup d name db\nallow w -> d tcp 80-81\nallow d -> w 47\ndefault deny\n"},
	{text: "group w name web\ndeny w -> * tcp 80\ndeny 10.0.0.2,fd00::2 -> w icmp,udp\ndefault allow\n"},
	{text: "default deny\n"},
	{text: "allow 10.0.0.0/31,10.9.0.0/16,10.11.0.0/16,10.13.0.0/16,10.15.0.0/16,fd00::/127 -> 10.0.0.2,fd00::2\ndefault deny\n"},
	{text: "allow * -> * sctp\nallow * -> * icmp\ndeny * -> * tcp 80\ndefault allow\n"},
	{text: manyRules(60, "") + "default deny\n"},
	{text: "deny d -> w tcp 80\n" + manyRules(60, "") + "default deny\n"}, // differs by one rule
	{text: manyRules(60, "") + manyRules(61, " tcp") + "default allow\n"},
	{text: filter.Audited("group w name web\nallow w -> * tcp,udp 80\ndefault deny\n")},
	{text: "group w name web\nallow w -> * tcp,udp 80\ndefault deny\n"},
}

// labelledCases follow each other so that labels come, change and go, with and without a policy.
var labelledCases = []kernelCase{
	{db: "web tcp,udp 80; web icmp"},
	{web: "db,host:* tcp 81; fd00::2 udp", db: "10.0.0.0/31"},
	{text: "group w name web\nallow w -> * tcp,udp 80\nallow * -> w\ndefault deny\n", web: "other; db icmp,udp", db: "web tcp; * 47"},
	{text: filter.Audited("default deny\n"), web: "none", db: "*"},
	{text: manyRules(60, "") + "default allow\n", db: deepLabel("web tcp 80"), others: 3},
	{text: "deny * -> * udp\ndefault allow\n"},
}

// largestCase has as many jumps and gotos in a row as a policy can have. nftables allows 16.
var largestCase = kernelCase{text: deepRules(4000) + "default allow\n", web: deepLabel("db tcp 80"), db: deepLabel("web tcp 80-81"), others: 198}

// The nftables rules and filter.Filter give the same verdicts on the same sequence of frames, and count the same traffic and denials.
func TestKernelAgreesWithFilter(t *testing.T) {
	drawn, _ := strconv.ParseUint(os.Getenv("RAPID_SEED"), 10, 64) // 0 if unset
	for _, seed := range []uint64{drawn, 1815630875619932307} {    // the second yields a fragmented DHCP reply
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { kernelAgrees(t, seed, plainCases) })
	}
	t.Run("labels", func(t *testing.T) { kernelAgrees(t, drawn, append(labelledCases, largestCase)) })
}

func kernelAgrees(t *testing.T, seed uint64, cases []kernelCase) {
	h := openBridge(t, netlink.Config{})
	ends := []*kernelEnd{openEnd(t, h, "10.0.0.1/24"), openEnd(t, h, "10.0.0.2/24")}
	endpoints := []filter.Endpoint{
		{ID: "a", Names: []string{"web"}, Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("fd00::1")}},
		{ID: "b", Names: []string{"db"}, Addrs: []netip.Addr{netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("fd00::2")}},
	}
	f := &forge{rng: rand.New(rand.NewPCG(seed, 1)), addrs: [2][2]string{{"10.0.0.1", "fd00::1"}, {"10.0.0.2", "fd00::2"}}}
	flows, counts := filter.NewFlows(maphash.MakeSeed()), filter.NewCounts()
	flows.Begin(0)
	number, passed := 0, 0
	for _, c := range cases {
		doc := c.document(t, endpoints)
		text := fmt.Sprintf("%.2000s\nwith the labels %q and %q\n", c.text, c.web, c.db)
		members := filter.NewMembers(doc)
		for _, e := range endpoints {
			members.Put(e)
		}
		if err := h.SetPolicy(KernelPolicy(doc, members)); err != nil {
			t.Fatal(err)
		}
		own := filter.New(doc, members, netip.Prefix{}, flows, counts)
		seen := tally.New(maphash.MakeSeed())
		h.CountTraffic(true)
		for i := range 300 {
			number++
			if i == 100 || i == 200 { // the database changes its name and becomes a host, then changes back
				e := endpoints[1]
				e.Host = i == 100
				e.Names = [][]string{{"other"}, e.Names}[i/100-1]
				changes := members.Put(e)
				if err := h.ChangeMembers(KernelChanges(changes)); err != nil {
					t.Fatal(err)
				}
				if len(changes) > 0 {
					own = own.With(members, changes)
				}
			}
			from := f.rng.IntN(2)
			frame := f.frame(ends[from], ends[1-from], from)
			filter.Observe(seen, 1, 0, frame, len(frame))
			want := own.Judge(1, 0, frame, len(frame))
			if got := crosses(t, ends[from], ends[1-from], frame, number); got != want || doc.Audit && !got {
				t.Fatalf("policy\n%sframe %d from %d: %x: the kernel passes it is %v, the filter %v", text, number, from, frame, got, want)
			}
			passed += oneIf(want)
		}
		counted, err := h.Tally()
		want := sums(append(seen.Read(1), flows.Denials.Read(1)...), doc.Audit)
		if diff := cmp.Diff(want, sums(counted, doc.Audit)); diff != "" || err != nil || len(want) < 20 {
			t.Fatalf("policy\n%sthe tallies of %d entries differ (-filter +kernel): %v\n%s", text, len(want), err, diff)
		}
		h.CountTraffic(false)
	}
	if passed < number/10 || passed > number*9/10 {
		t.Errorf("%d of %d frames passed: a poor test", passed, number)
	}
}

// sums returns the events and bytes of each key. It omits those of audited flows without ports, of which the kernel judges every packet.
func sums(list []tally.Count, audit bool) map[string][2]uint64 {
	all := map[string][2]uint64{}
	for _, c := range list {
		if audit && c.Kind == tally.Denied && c.Port == 0 {
			c.Events, c.Bytes = 0, 0
		}
		k := fmt.Sprint(c.Key)
		all[k] = [2]uint64{all[k][0] + c.Events, all[k][1] + c.Bytes}
	}
	return all
}

func oneIf(b bool) int {
	if b {
		return 1
	}
	return 0
}

func unlessMissing(err error) error {
	if os.IsNotExist(err) {
		return nil
	}
	return err
}

func someMAC() (m runtime.MAC) {
	for i := range m {
		m[i] = byte(rand.Uint32())
	}
	m[0] = m[0]&^1 | 2
	return m
}
