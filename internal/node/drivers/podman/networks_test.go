package podman

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/networks"
)

// catalogue is the real catalogue of a host without peers.
type catalogue struct {
	core *networks.Core
	view *networks.View
	now  time.Time
}

func (c *catalogue) do(in networks.Input) (networks.Reply, error) {
	c.now = c.now.Add(time.Second)
	fx := c.core.Step(c.now, in)
	if fx.Publish != nil {
		c.view = fx.Publish
	}
	if fx.Reply == nil {
		return networks.Reply{}, nil
	}
	if fx.Reply.Fault != "" {
		return *fx.Reply, errors.New(fx.Reply.Fault)
	}
	return *fx.Reply, nil
}

func (c *catalogue) Create(_ context.Context, in networks.Create) (networks.Network, bool, error) {
	r, err := c.do(in)
	return r.Network, r.Joined, err
}

func (c *catalogue) Remove(_ context.Context, id, engine string) error {
	_, err := c.do(networks.Remove{ID: id, Engine: engine})
	return err
}

func (c *catalogue) Want(_ context.Context, id, engine string, wants bool) error {
	_, err := c.do(networks.Want{ID: id, Engine: engine, Wants: wants})
	return err
}

func (c *catalogue) List() networks.List { return c.view.Networks }

func (c *catalogue) SetLocals(_ string, list []networks.Local) bool {
	_, err := c.do(networks.Locals{List: list})
	return err == nil
}

func (c *catalogue) names() string {
	var out []string
	for _, s := range c.List() {
		out = append(out, s.Name)
	}
	return strings.Join(out, " ")
}

type rig struct {
	*Networks
	catalogue *catalogue
	dir       string
	clock     time.Time
}

func newRig(t *testing.T) *rig {
	t.Helper()
	shared := netip.MustParsePrefix("10.32.0.0/12")
	c := &catalogue{view: &networks.View{}, now: time.Unix(1e9, 0), core: networks.New(networks.Config{
		Name: peer.Name{1}, Nickname: "host1", Incarnation: 1, Rand: rand.NewPCG(1, 2), Range: shared, Shared: shared,
	})}
	st, err := store.Open(filepath.Join(t.TempDir(), "db"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { st.Close() })
	r := &rig{catalogue: c, dir: t.TempDir(), clock: time.Unix(1e9, 0)}
	r.Networks = Open(Config{
		Self: peer.Name{1}, Default: shared, Catalogue: c, Store: st, Log: slog.New(slog.DiscardHandler),
		Avoid: func() []netip.Prefix { return []netip.Prefix{netip.MustParsePrefix("10.48.0.0/13")} },
	})
	r.now = func() time.Time { return r.clock }
	return r
}

func (r *rig) create(t *testing.T, name, subnet string) (api.Network, error) {
	t.Helper()
	req := api.NetworkRequest{Name: name, New: true, File: filepath.Join(r.dir, name+".json")}
	if subnet != "" {
		req.Subnets = []api.NetworkSubnet{{Prefix: netip.MustParsePrefix(subnet)}}
	}
	return r.JoinNetwork(t.Context(), req)
}

func (r *rig) write(t *testing.T, name string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(r.dir, name+".json"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
}

func (r *rig) tick(t *testing.T) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.prune(t.Context())
}

// A network exists as long as its file does. Podman gets some time to write the file.
func TestFiles(t *testing.T) {
	r := newRig(t)
	made, err := r.create(t, "shop", "")
	if err != nil || len(made.Subnets) != 1 || !netip.MustParsePrefix("10.56.0.0/13").Contains(made.Subnets[0].Prefix.Addr()) {
		t.Fatalf("made %+v, %v: not beside what the host reaches otherwise", made, err)
	}
	r.tick(t)
	if got := r.catalogue.names(); got != "shop" {
		t.Errorf("before its file is written there are %q", got)
	}
	r.write(t, "shop")
	r.tick(t)
	if err := os.Remove(filepath.Join(r.dir, "shop.json")); err != nil {
		t.Fatal(err)
	}
	r.tick(t)
	if got := r.catalogue.names(); got != "" {
		t.Errorf("without its file there are %q", got)
	}
	if _, err := r.create(t, "failed", ""); err != nil { // Podman rejects it and writes no file
		t.Fatal(err)
	}
	r.clock = r.clock.Add(2 * writeTimeout)
	r.tick(t)
	if got := r.catalogue.names(); got != "" {
		t.Errorf("without ever having a file there are %q", got)
	}
}

// A restarted daemon continues with the saved networks.
func TestOpenAgain(t *testing.T) {
	r := newRig(t)
	if _, err := r.create(t, "shop", ""); err != nil {
		t.Fatal(err)
	}
	again := Open(r.cfg)
	again.mu.Lock()
	defer again.mu.Unlock()
	again.prune(t.Context())
	if got := r.catalogue.names(); got != "" {
		t.Errorf("without its file there are %q", got)
	}
}

// If Podman creates a network again, it has removed the earlier one, even if weave watched the wrong file.
func TestCreateAgain(t *testing.T) {
	r := newRig(t)
	if _, err := r.create(t, "shop", "10.60.0.0/24"); err != nil {
		t.Fatal(err)
	}
	made, err := r.create(t, "shop", "10.61.0.0/24")
	if err != nil || made.Subnets[0].Prefix.String() != "10.61.0.0/24" {
		t.Errorf("made %+v, %v", made, err)
	}
	if _, err := r.create(t, "other", "10.61.0.0/25"); err == nil || !strings.Contains(err.Error(), "10.61.0.0/24") {
		t.Errorf("a subnet that overlaps another one: %v", err)
	}
}

// Another host has removed the network; a container here is about to join it.
func TestBroughtBack(t *testing.T) {
	r := newRig(t)
	was, err := r.create(t, "shop", "")
	if err != nil {
		t.Fatal(err)
	}
	r.write(t, "shop")
	r.tick(t)
	if err := r.catalogue.Remove(t.Context(), was.ID, engine); err != nil {
		t.Fatal(err)
	}
	now, err := r.JoinNetwork(t.Context(), api.NetworkRequest{Name: "shop", Subnets: was.Subnets})
	if err != nil || now.ID == was.ID || now.Subnets[0] != was.Subnets[0] {
		t.Fatalf("brought back %+v as %+v, %v", was, now, err)
	}
	if err := os.Remove(filepath.Join(r.dir, "shop.json")); err != nil {
		t.Fatal(err)
	}
	r.tick(t)
	if got := r.catalogue.names(); got != "" {
		t.Errorf("its file does not stand for it any more: there are %q", got)
	}
}

func TestDefaultNetwork(t *testing.T) {
	r := newRig(t)
	if got, err := r.create(t, "weave", ""); err != nil || got.Subnets[0].Prefix.String() != "10.32.0.0/12" || r.catalogue.names() != "" {
		t.Errorf("weave is %+v, %v", got, err)
	}
	if _, err := r.create(t, "weave", "10.60.0.0/24"); err == nil || !strings.Contains(err.Error(), "--subnet") {
		t.Errorf("weave with another subnet: %v", err)
	}
}

// A subnet of the range needs the option only in a network that neither Podman nor another host has yet.
func TestSubnetOfTheRange(t *testing.T) {
	r := newRig(t)
	const subnet = "10.40.8.0/24"
	if _, err := r.create(t, "new", subnet); err == nil || !strings.Contains(err.Error(), "works.weave.shared=true") {
		t.Errorf("a new network: %v", err)
	}
	subnets := []api.NetworkSubnet{{Prefix: netip.MustParsePrefix(subnet)}}
	for _, req := range []api.NetworkRequest{
		{Name: "asks", New: true, Subnets: subnets, Options: map[string]string{"works.weave.shared": "true"}},
		{Name: "old", Subnets: subnets}, // a container restores it
		{Name: "old", Subnets: subnets, New: true},
		{Name: "old", New: true},
	} {
		if _, err := r.JoinNetwork(t.Context(), req); err != nil || !r.catalogue.List().Find(req.Name).Shared {
			t.Errorf("%+v is not shared: %v", req, err)
		}
	}
}

func TestTwoSubnets(t *testing.T) {
	r := newRig(t)
	var req api.NetworkRequest
	req.Name = "n"
	for _, s := range []string{"10.60.0.0/24", "fd01::/64", "10.61.0.0/24"} {
		req.Subnets = append(req.Subnets, api.NetworkSubnet{Prefix: netip.MustParsePrefix(s)})
	}
	if _, err := r.JoinNetwork(t.Context(), req); err == nil || !strings.Contains(err.Error(), "one subnet of IPv4") {
		t.Errorf("two subnets of IPv4: %v", err)
	}
}

// A misspelt option is refused only in a network that no host has yet.
func TestUnknownOptions(t *testing.T) {
	r := newRig(t)
	req := api.NetworkRequest{Name: "shop", Options: map[string]string{"mut": "1200"}}
	for _, step := range []struct{ create, refused bool }{{true, true}, {false, false}, {true, false}} {
		req.New = step.create
		if _, err := r.JoinNetwork(t.Context(), req); (err != nil) != step.refused {
			t.Errorf("%+v: %v", step, err)
		}
	}
}

// A container restores a network that another host has removed, with the labels that Compose expects. netavark does not pass them on.
func TestRestoredLabels(t *testing.T) {
	for text, want := range map[string]string{
		`{"com.docker.compose.network":"default"}`:                  "default",
		`{"long":"` + strings.Repeat("x", networks.MaxBytes) + `"}`: "",
	} {
		r := newRig(t)
		made, err := r.create(t, "shop", "")
		file := []byte(`{"name":"shop","driver":"weave","labels":` + text + `}`)
		if err := errors.Join(err, os.WriteFile(filepath.Join(r.dir, "shop.json"), file, 0o600), r.catalogue.Remove(t.Context(), made.ID, engine)); err != nil {
			t.Fatal(err)
		}
		if _, err := r.JoinNetwork(t.Context(), api.NetworkRequest{Name: "shop", Subnets: made.Subnets}); err != nil {
			t.Fatal(err)
		}
		if labels := r.catalogue.List().Find("shop").Labels; labels["com.docker.compose.network"] != want {
			t.Errorf("the labels are %v, want the network %q", labels, want)
		}
	}
}
