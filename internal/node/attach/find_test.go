package attach

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/nodetest"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
)

// A target that this host lacks stays unknown for ps, but the user learns which host has it.
func TestLocateListed(t *testing.T) {
	b := nodetest.NewBase(t)
	f := &Finder{Self: "here", Records: b.Records, Ports: b.Ports}
	f.Directory = func() *directory.Directory {
		return &directory.Directory{Entries: []directory.Entry{
			{Kind: api.EndContainer, ID: "1", Name: "shop-db-1", Service: "shop/db", Peer: "there"},
			{Kind: api.EndContainer, ID: strings.Repeat("2", 64), Name: "shop-web-1", Service: "shop/web", Peer: "here"},
			{Kind: api.EndContainer, ID: strings.Repeat("3", 64), Name: "shop-web-2", Service: "shop/web", Peer: "here"},
		}}
	}
	for i, e := range f.Directory().Entries[1:] {
		b.Attach(t, runtime.Container{ID: e.ID, Name: e.Name, PID: i + 1}, 0, "10.32.0."+e.ID[:1]+"/12")
	}
	for word, want := range map[string]string{
		"shop/db": "shop/db is on there", "shop/web": "shop-web-1, shop-web-2", "shop/none": "no running container", "/shop/db": netlink.ErrNoTarget.Error(),
	} {
		_, err := f.Find(t.Context(), word)
		if !strings.Contains(fmt.Sprint(err), want) || errors.Is(err, netlink.ErrNoTarget) == (word == "shop/web") || api.KindOf(ports.UserError(err)) != api.KindInvalid {
			t.Errorf("%s: got %v, want %q", word, err, want)
		}
	}
}

func TestOneContainer(t *testing.T) {
	of := func(engine string, running bool) meaning {
		return meaning{container: &runtime.Container{ID: engine, Engine: engine, Running: running}}
	}
	if c, err := oneContainer("web", []meaning{of("a", false), of("b", true), {}}); err != nil || c.Engine != "b" {
		t.Errorf("got %+v, %v; want the running one", c, err)
	}
	if _, err := oneContainer("web", []meaning{of("a", true), of("b", true)}); !strings.Contains(fmt.Sprint(err), "say a:web or b:web") {
		t.Errorf("both run: %v", err)
	}
}

// emptyEngine has no containers, and counts the questions about them.
type emptyEngine struct {
	runtime.Engine
	asked int
}

func (e *emptyEngine) Inspect(context.Context, string) (runtime.Container, error) {
	e.asked++
	return runtime.Container{}, runtime.ErrNoContainer
}

// A service's target is looked up every few seconds, and Podman's service logs each request. So an engine is asked again only after an event.
func TestTargetIsAskedForOnce(t *testing.T) {
	b := nodetest.NewBase(t)
	synctest.Test(t, func(t *testing.T) {
		client := &emptyEngine{}
		e, events := nodetest.Podman(t, client)
		events <- runtime.Event{Change: runtime.Watching}
		f := &Finder{Records: b.Records, Ports: b.Ports, Engines: inventory.Engines{e}}
		for want := 1; want <= 2; want++ {
			for range 3 {
				f.AddressesOf(t.Context(), "web")
			}
			if client.asked != want {
				t.Errorf("after %d events the engine was asked %d times, want %d", want-1, client.asked, want)
			}
			events <- runtime.Event{Change: runtime.NetworksChanged}
			synctest.Wait()
		}
	})
}
