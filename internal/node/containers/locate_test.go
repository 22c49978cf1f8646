package containers

import (
	"context"
	"log/slog"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime"
)

// oneSpace is a wiring that knows one namespace.
type oneSpace struct {
	ports.Wiring
	space   runtime.Target
	present bool // it has a weave interface
}

func (w *oneSpace) Resolve(string) (runtime.Target, error) { return w.space, nil }

func (w *oneSpace) Interface(runtime.Target) (runtime.MAC, []netip.Prefix, bool, error) {
	return runtime.MAC{}, nil, w.present, nil
}

func (w *oneSpace) Attach(context.Context, runtime.Attachment) ([]string, error) {
	w.present = true
	return nil, nil
}

func (w *oneSpace) Reconcile(context.Context, []runtime.Attachment) ([]runtime.Attachment, error) {
	return nil, nil
}

type noSegments struct{ ports.Opener }

func (noSegments) Left() ([]uint16, error) { return nil, nil }

// The kernel reuses the inode number of a vanished namespace. The new namespace is recognized by its cookie or, on kernels without cookies,
// by its missing interface.
func TestNumberOfANamespaceUsedAgain(t *testing.T) {
	container := strings.Repeat("ab", 32)
	number := runtime.Identity{Dev: 4, Inode: 4026532721}
	for name, c := range map[string]struct {
		old, now uint64 // cookies
		owner    string // of the first attachment; "" means the namespace's own ID
		present  bool   // the new namespace has a weave interface
		same     bool   // want the first attachment to be kept
	}{
		"a container's":                   {old: 1, now: 2, owner: container},
		"a container's, no cookies":       {owner: container},
		"a plain one's":                   {old: 1, now: 2},
		"a plain one's, no cookies":       {},
		"the same container's":            {old: 1, now: 1, owner: container, present: true, same: true},
		"the same container's, no cookie": {owner: container, present: true, same: true},
		"the same plain one":              {old: 1, now: 1, present: true, same: true},
		"attached by an older release":    {now: 1, present: true, same: true},
	} {
		t.Run(name, func(t *testing.T) {
			st, err := store.Open(filepath.Join(t.TempDir(), "state"))
			if err != nil {
				t.Fatal(err)
			}
			defer st.Close()
			host := &oneSpace{space: runtime.Target{Text: "42", ID: number, Cookie: c.old}}
			all, err := ports.Open(t.Context(), ports.Config{
				Default: host, Segments: noSegments{}, Store: st, Beside: func([]netip.Prefix) []netip.Prefix { return nil }, Log: slog.New(slog.DiscardHandler),
			})
			if err != nil {
				t.Fatal(err)
			}
			n := &Containers{Host: Host{Resolve: host.Resolve, Ports: all}}
			was := c.owner
			if was == "" {
				was = host.space.OwnerID()
			}
			one := runtime.Attachment{Target: host.space, ID: was, MAC: runtime.MAC{2, 1}, Addresses: []netip.Prefix{netip.MustParsePrefix("10.32.0.1/12")}}
			if _, err := all.Attach(t.Context(), ports.Request{Owner: one.ID, Target: one.Target, Addresses: one.Addresses, MAC: one.MAC}); err != nil {
				t.Fatal(err)
			}
			host.space.Cookie, host.present = c.now, c.present
			p, err := n.locateNamespace(t.Context(), "42")
			if err != nil {
				t.Fatal(err)
			}
			want := was
			if !c.same {
				want = host.space.OwnerID()
			}
			if kept := len(all.All()) > 0; p.owner != want || kept != c.same {
				t.Errorf("ident %s, want %s; attached before: %v, want %v", p.owner, want, kept, c.same)
			}
			again := runtime.Attachment{Target: host.space, ID: p.owner, MAC: runtime.MAC{2, 2}, Addresses: one.Addresses}
			if _, err := all.Attach(t.Context(), ports.Request{Owner: again.ID, Target: again.Target, Addresses: again.Addresses, MAC: again.MAC}); err != nil {
				t.Fatal(err)
			}
			if at := all.All()[0]; (at.MAC == one.MAC) != c.same || at.OwnerID() != want {
				t.Errorf("attached with %s as %s, want %s", at.MAC, at.OwnerID(), want)
			}
		})
	}
}
