package attach

import (
	"net/netip"
	"strings"
	"testing"

	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
)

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
		"saved without a cookie":          {now: 1, present: true, same: true},
	} {
		t.Run(name, func(t *testing.T) {
			b := nodetest.NewBase(t)
			all := b.Ports
			space := runtime.Target{Text: "42", ID: number, Cookie: c.old}
			was := c.owner
			if was == "" {
				was = space.OwnerID()
			}
			one := runtime.Attachment{Target: space, ID: was, MAC: runtime.MAC{2, 1}, Addresses: []netip.Prefix{netip.MustParsePrefix("10.32.0.1/12")}}
			if _, err := all.Attach(t.Context(), ports.Request{Owner: one.ID, Target: one.Target, Addresses: one.Addresses, MAC: one.MAC}); err != nil {
				t.Fatal(err)
			}
			space.Cookie = c.now
			if !c.present {
				clear(b.Kernel.Interfaces)
			}
			owner, err := openReleaser(Deps{Records: b.Records, Ports: all}).OwnerOf(t.Context(), space, space.OwnerID())
			if err != nil {
				t.Fatal(err)
			}
			want := was
			if !c.same {
				want = space.OwnerID()
			}
			if kept := len(all.All()) > 0; owner != want || kept != c.same {
				t.Errorf("ident %s, want %s; attached before: %v, want %v", owner, want, kept, c.same)
			}
			again := runtime.Attachment{Target: space, ID: owner, MAC: runtime.MAC{2, 2}, Addresses: one.Addresses}
			if _, err := all.Attach(t.Context(), ports.Request{Owner: again.ID, Target: again.Target, Addresses: again.Addresses, MAC: again.MAC}); err != nil {
				t.Fatal(err)
			}
			if at := all.All()[0]; (at.MAC == one.MAC) != c.same || at.OwnerID() != want {
				t.Errorf("attached with %s as %s, want %s", at.MAC, at.OwnerID(), want)
			}
		})
	}
}
