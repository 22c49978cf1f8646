package ports

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
)

// kernel fakes the state that outlives a daemon: the interfaces of each segment, by port name.
type kernel struct {
	made     map[uint16]map[string]runtime.Attachment
	refuses  error
	entered  int                  // namespaces, by Reconcile
	attached int                  // calls of Attach
	opened   []runtime.Attachment // by Intercept
}

// wired is a segment of a kernel.
type wired struct {
	k      *kernel
	number uint16
}

func (k *kernel) Open(number uint16) (Segment, error) {
	if k.made[number] == nil {
		k.made[number] = map[string]runtime.Attachment{}
	}
	return &wired{k, number}, nil
}

func (k *kernel) Left() (out []uint16, err error) {
	for number := range k.made {
		if number != 0 {
			out = append(out, number)
		}
	}
	slices.Sort(out)
	return out, nil
}

func (k *kernel) Drop(number uint16) error {
	delete(k.made, number)
	return nil
}

func (w *wired) all() map[string]runtime.Attachment { return w.k.made[w.number] }

func (w *wired) Attach(_ context.Context, a runtime.Attachment) ([]string, error) {
	if w.k.attached++; w.k.refuses == nil {
		w.all()[a.Target.HostPort()] = a
	}
	return nil, w.k.refuses
}

func (w *wired) Interface(t runtime.Target) (runtime.MAC, []netip.Prefix, bool, error) {
	a, there := w.all()[t.HostPort()]
	return a.MAC, a.Addresses, there, nil
}

func (w *wired) Detach(_ context.Context, t runtime.Target, _ []netip.Prefix) error {
	delete(w.all(), t.HostPort())
	return w.k.refuses
}

func (w *wired) Resize(_ context.Context, a runtime.Attachment, mtu int) error {
	a.MTU = mtu
	w.all()[a.Target.HostPort()] = a
	return nil
}

func (w *wired) Lives(t runtime.Target) bool {
	_, ok := w.all()[t.HostPort()]
	return ok
}

func (w *wired) Broken(t runtime.Target) bool { return !w.Lives(t) }

func (w *wired) Resolve(path string) (runtime.Target, error) {
	if path != "/there" {
		return runtime.Target{}, errors.New("no namespace")
	}
	return runtime.Target{Path: path}, nil
}

func (w *wired) Lease(_ context.Context, l runtime.Lease) (string, error) {
	free, port := l.Names()
	if w.k.refuses == nil {
		w.all()[port] = runtime.Attachment{MAC: l.MAC, Addresses: l.Addresses}
	}
	return free, w.k.refuses
}

func (w *wired) Moved(_ context.Context, _ runtime.Target, port string, _ bool) (string, error) {
	if _, ok := w.all()[port]; ok {
		return "ethwe0", nil
	}
	return "", nil
}

func (w *wired) RemovePort(port string) error {
	delete(w.all(), port)
	return nil
}

func (w *wired) Reconcile(_ context.Context, wanted []runtime.Attachment) (lost []runtime.Attachment, err error) {
	w.k.entered += len(wanted)
	return slices.DeleteFunc(slices.Clone(wanted), func(a runtime.Attachment) bool { return w.Lives(a.Target) }), nil
}

func (w *wired) Fence(context.Context, runtime.Attachment, runtime.Fence) error { return nil }

func (w *wired) Intercept(_ context.Context, a runtime.Attachment, _ bool) ([]*os.File, error) {
	w.k.opened = append(w.k.opened, a)
	return nil, nil
}

func (w *wired) Pass(t runtime.Target, to uint16) error {
	w.k.made[to][t.HostPort()] = w.all()[t.HostPort()]
	delete(w.all(), t.HostPort())
	return nil
}

func (w *wired) Close()        {}
func (w *wired) Remove() error { return w.k.Drop(w.number) }

// daemon is one run of a daemon on a kernel, with the state file of the previous run.
func daemon(t *testing.T, k *kernel, st *store.Store) *Ports {
	t.Helper()
	common, _ := k.Open(0)
	ps, err := Open(t.Context(), Config{
		Default: common, Segments: k, Store: st, Boot: "this one", Guard: true, Beside: func([]netip.Prefix) []netip.Prefix { return nil },
		Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	ps.TakeOver(t.Context())
	return ps
}

func newKernel(t *testing.T) (*kernel, *store.Store) {
	t.Helper()
	st, err := store.Open(filepath.Join(t.TempDir(), "db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = st.Close() })
	return &kernel{made: map[uint16]map[string]runtime.Attachment{}}, st
}

var web = strings.Repeat("ab", 32)

func at(inode uint64, segment uint16, addr string) Request {
	return Request{
		Owner: web, Target: runtime.Target{Text: "web", ID: runtime.Identity{Dev: 4, Inode: inode}}, Segment: segment,
		Addresses: []netip.Prefix{netip.MustParsePrefix(addr)},
	}
}

// lease does what Docker's CreateEndpoint and Join do.
func lease(t *testing.T, ps *Ports, id string, segment uint16) error {
	t.Helper()
	r := Request{Owner: id, MAC: NewMAC(), Endpoint: Endpoint{Driver: Docker, ID: id, Addresses: at(0, 0, "10.3.1.1/24").Addresses}}
	r.Segment = segment
	r.Addresses = r.Endpoint.Addresses
	err := ps.Lease(t.Context(), r)
	ps.SetSandbox(id, "/there")
	return err
}

// keys lists the keys of ports in the state file.
func keys(t *testing.T, st *store.Store) (out []string) {
	t.Helper()
	for _, s := range st.List(prefix) {
		out = append(out, s.Key)
	}
	return out
}

// Ports survive a restart with their MAC address and guard. Those that went meanwhile are forgotten, and idle segments are removed.
func TestPortsOutliveTheDaemon(t *testing.T) {
	k, st := newKernel(t)
	ps := daemon(t, k, st)
	for _, a := range []Request{at(1, 0, "10.32.0.1/12"), at(1, 1, "10.1.1.1/24"), at(1, 2, "10.1.1.1/24"), at(2, 2, "10.1.1.2/24"), at(1, 1, "10.1.1.7/24")} {
		if _, err := ps.Attach(t.Context(), a); err != nil {
			t.Fatal(err)
		}
	}
	if err := lease(t, ps, "endpoint", 3); err != nil {
		t.Fatal(err)
	}
	before, _ := ps.in(at(1, 1, "10.1.1.1/24").Target.ID, 1)
	if len(before.Addresses) != 2 || before.MAC.IsZero() {
		t.Errorf("attached: %+v", before)
	}
	ps.Close()

	clear(k.made[2])
	_, _ = k.Open(9) // left by a container that has gone
	ps = daemon(t, k, st)
	if left, _ := k.Left(); !slices.Equal(left, []uint16{1, 2, 3}) {
		t.Errorf("segments %v are left", left)
	}
	var had []uint16
	for _, p := range ps.Of(web) {
		had = append(had, p.Segment)
	}
	if !slices.Equal(had, []uint16{0, 1}) || ps.Count() != 2 {
		t.Errorf("web is in %v, %d are attached", had, ps.Count())
	}
	if got, _ := ps.in(before.Target.ID, 1); !ps.desired(got).Guarded || got.MAC != before.MAC {
		t.Errorf("remembered: %+v", got)
	}
	for range 2 {
		_, err := ps.Release(t.Context(), "endpoint")
		if err := errors.Join(err, ps.Detach(t.Context(), before.Target, 1, nil), ps.Detach(t.Context(), before.Target, 0, nil)); err != nil {
			t.Error(err)
		}
	}
	now := time.Now()
	ps.removeIdle(now)
	if left, _ := k.Left(); len(left) != 3 {
		t.Errorf("segments %v are left at once", left)
	}
	ps.removeIdle(now.Add(2 * linger))
	if left, _ := k.Left(); len(left) != 0 || len(ps.All()) != 0 || ps.Count() != 0 || len(ps.index) != 0 {
		t.Errorf("segments %v are left, with %v", left, ps.All())
	}
	if left := keys(t, st); len(left) > 0 {
		t.Errorf("remembered: %v", left)
	}
}

// A leased port belongs to its endpoint until its container is known. Once moved, it is configured like any other port.
func TestLeasedPorts(t *testing.T) {
	k, st := newKernel(t)
	ps := daemon(t, k, st)
	space := at(1, 0, "10.32.0.1/12").Target
	for segment := range uint16(2) {
		endpoint := strings.Repeat(string(rune('c'+segment)), 64)
		if err := lease(t, ps, endpoint, segment); err != nil {
			t.Fatal(err)
		}
		if !ps.Has(endpoint) {
			t.Error("not known by its endpoint")
		}
		for range 2 {
			ps.Assign(endpoint, web)
			there, err := ps.Moved(t.Context(), endpoint, Placement{Target: space})
			if got, ok := ps.in(space.ID, segment); err != nil || !there || !ok || got.OwnerID() != web || got.Name() != "ethwe0" || !got.MulticastRoute {
				t.Errorf("moved: %v, %v, %+v", there, err, got)
			}
		}
		if ps.Has(endpoint) {
			t.Error("still known by its endpoint")
		}
	}
	again := daemon(t, k, st)
	if got := again.Of(web); len(got) != 2 || len(keys(t, st)) != 2 {
		t.Errorf("after a restart: %+v", got)
	}
	second := strings.Repeat("e", 64)
	if err := lease(t, again, second, 0); err != nil {
		t.Fatal(err)
	}
	again.Assign(second, web)
	if there, err := again.Moved(t.Context(), second, Placement{Target: space}); err != nil || !there || len(again.Of(web)) != 3 {
		t.Errorf("a second interface on the default network: %v, %v, %+v", there, err, again.Of(web))
	}
}

// The next daemon knows all about an interface for which Docker has yet to call Join.
func TestLeaseOutlivesDaemon(t *testing.T) {
	for segment := range uint16(2) {
		k, st := newKernel(t)
		dual := []netip.Prefix{netip.MustParsePrefix("10.32.0.1/12"), netip.MustParsePrefix("fd00::1/108")}
		r := Request{
			Owner: web, MAC: NewMAC(), Segment: segment, Addresses: dual, Options: runtime.NetworkOptions{MTU: 1300},
			Endpoint: Endpoint{Driver: Docker, ID: web, Addresses: dual[:1]},
		}
		if err := daemon(t, k, st).Lease(t.Context(), r); err != nil {
			t.Fatal(err)
		}
		p, wired := daemon(t, k, st).SetSandbox(web, "/there")
		if !wired || p.Segment != segment || p.MAC != r.MAC || p.MTU != 1300 || !p.MulticastRoute || !slices.Equal(p.Addresses, dual) {
			t.Errorf("got %+v, want the port of %+v", p, r)
		}
	}
}

// A failure leaves nothing behind, and invalid ports are refused.
func TestPortsRefuse(t *testing.T) {
	k, st := newKernel(t)
	ps := daemon(t, k, st)
	k.refuses = errors.New("no")
	if _, err := ps.Attach(t.Context(), at(1, 1, "10.1.1.1/24")); !errors.Is(err, k.refuses) {
		t.Error(err)
	}
	if err := lease(t, ps, "x", 1); !errors.Is(err, k.refuses) {
		t.Error(err)
	}
	if p, known := ps.Endpoint("x"); known {
		t.Errorf("left: %+v", p)
	}
	k.refuses = nil
	if left := keys(t, st); len(left) > 0 || len(ps.All()) > 0 {
		t.Errorf("remembered: %v, %v", left, ps.All())
	}
	for _, bad := range []func(*Request){
		func(a *Request) { a.Segment = 4095 },
		func(a *Request) { a.Addresses = nil },
	} {
		a := at(1, 1, "10.1.1.1/24")
		bad(&a)
		if _, err := ps.Attach(t.Context(), a); err == nil {
			t.Errorf("taken: %+v", a)
		}
	}
}

// A restarted container's namespace may reuse the old inode. It is entered by its own cookie, and has only the new interface.
func TestContainerRestartedInANamespaceWithTheSameNumber(t *testing.T) {
	k, st := newKernel(t)
	ps := daemon(t, k, st)
	first := at(7, 0, "10.32.0.1/12")
	first.Target.Cookie, first.MAC = 1, runtime.MAC{2, 1}
	second := at(7, 0, "10.32.0.2/12")
	second.Target.Cookie, second.MAC = 2, runtime.MAC{2, 2}
	for _, a := range []Request{first, second} {
		if _, err := ps.Attach(t.Context(), a); err != nil {
			t.Fatal(err)
		}
		if got := ps.Of(web); len(got) != 1 || got[0].Target != a.Target || !slices.Equal(got[0].Addresses, a.Addresses) {
			t.Errorf("attached is %+v, want %+v", got, a)
		}
	}
}

// The namespace of a container's last start may linger. Its interface must not.
func TestContainerRestartedInAnotherNamespace(t *testing.T) {
	k, st := newKernel(t)
	ps := daemon(t, k, st)
	for inode := range uint64(2) {
		p := at(7+inode, 0, "10.32.0.1/12")
		if _, err := ps.Attach(t.Context(), p); err != nil {
			t.Fatal(err)
		}
		if _, there := k.made[0][p.Target.HostPort()]; !there || len(k.made[0]) != 1 {
			t.Errorf("start %d: the interfaces are %v", inode, k.made[0])
		}
	}
}

// A port that has gone without notice is found, whichever driver asked for it. A reboot ends all ports.
func TestLost(t *testing.T) {
	k, st := newKernel(t)
	ps := daemon(t, k, st)
	plugged := at(1, 1, "10.1.1.1/24")
	plugged.Endpoint = Endpoint{Driver: Plugin, ID: "plugged"}
	_, err := ps.Attach(t.Context(), plugged)
	err = errors.Join(err, lease(t, ps, "leased", 1), lease(t, ps, "alive", 0))
	for _, e := range []Endpoint{
		{Driver: Swarm, ID: "never joined"},
		{Driver: Plugin, ID: "address", Sandbox: "/there"},
		{Driver: Plugin, ID: "address, gone", Sandbox: "/gone"},
		{Driver: Plugin, ID: "address, no namespace"},
	} {
		e.Reply.Namespace = e.Sandbox
		err = errors.Join(err, ps.Reserve(Request{Owner: web, Endpoint: e}))
	}
	if err != nil {
		t.Fatal(err)
	}
	ps = daemon(t, k, st)
	loses := func(want ...string) {
		t.Helper()
		var got []string
		for _, p := range ps.Lost("") {
			got = append(got, p.Endpoint.ID)
		}
		if slices.Sort(got); !slices.Equal(got, want) {
			t.Errorf("lost %q, want %q", got, want)
		}
	}
	loses()
	clear(k.made[1])
	loses("leased", "plugged")
	for key, p := range ps.list {
		p.since = p.since.Add(-reserveTimeout)
		ps.list[key] = p
	}
	loses("address, gone", "never joined")
	if left := keys(t, st); len(left) != 3 {
		t.Errorf("%q are left", left)
	}
	ps.Boot = "the next one"
	if ps, err = Open(t.Context(), ps.Config); err != nil || len(ps.list)+len(keys(t, st)) > 0 {
		t.Errorf("after a boot: %v, %q", err, keys(t, st))
	}
}

// Open enters no namespace of lasting interfaces, and yet knows which of them have gone.
func TestTakeOverComesLater(t *testing.T) {
	k, st := newKernel(t)
	ps := daemon(t, k, st)
	for segment := range uint16(3) {
		if _, err := ps.Attach(t.Context(), at(1, segment, "10.32.0.1/12")); err != nil {
			t.Fatal(err)
		}
	}
	ps.Close()
	clear(k.made[2])
	cfg := ps.Config
	cfg.Persistent = true
	ps, err := Open(t.Context(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	if k.entered != 0 || len(ps.All()) != 2 || ps.wiring(1) == nil {
		t.Errorf("after Open: %d namespaces entered, ports %v", k.entered, ps.All())
	}
	if ps.TakeOver(t.Context()); k.entered != 2 || len(ps.All()) != 2 {
		t.Errorf("after TakeOver: %d namespaces entered, ports %v", k.entered, ps.All())
	}
}
