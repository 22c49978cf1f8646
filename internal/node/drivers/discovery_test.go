package drivers

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"weave.example/weave/dns"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/peer"
	"weave.example/weave/runtime/discovery"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

var testNetworks = networks.List{
	{ID: "p", Name: "proxy", Segment: 1, Subnet: netip.MustParsePrefix("10.1.0.0/16")},
	{ID: "d", Name: "data", Segment: 2, Subnet: netip.MustParsePrefix("10.2.0.0/16")},
	{ID: "s", Name: "shared", Shared: true, Subnet: netip.MustParsePrefix("10.32.5.0/24"), Subnet6: netip.MustParsePrefix("fd00:5::/64")},
}

// A rig is a Discovery on host1, which shows the network proxy.
type rig struct {
	*Discovery
	hosts DiscoveryHosts
	count int
	now   time.Time
}

func listedHost(n int) peer.Name { return peer.Name{2, 0, 0, 0, 0, byte(n)} }

func newRig() *rig {
	r := &rig{hosts: DiscoveryHosts{Listed: map[peer.Name]bool{listedHost(1): true, listedHost(2): true}}, now: time.Unix(1e9, 0)}
	r.Discovery = &Discovery{changed: make(chan struct{}, 1), DiscoveryConfig: DiscoveryConfig{
		Shown: []string{"proxy"}, Table: members.New(nil), Networks: func() networks.List { return testNetworks }, Log: slog.New(slog.DiscardHandler),
		Hosts: func(context.Context) (DiscoveryHosts, error) { return r.hosts, nil },
	}}
	r.Table.SetNickname(listedHost(1), "host1")
	r.Table.SetNickname(listedHost(2), "host2")
	return r
}

// endpoint returns a new container in the network proxy. words are its names, and its labels as KEY=VALUE.
func (r *rig) endpoint(state, words string) policy.Endpoint {
	r.count++
	addr := netip.AddrFrom4([4]byte{10, 1, byte(r.count >> 8), byte(r.count)})
	e := policy.Interface(1, netip.Addr{}, []netip.Prefix{netip.PrefixFrom(addr, 16)})
	e.ID = fmt.Sprintf("%064x", r.count)
	e.Profile.State = state
	e.Labels = map[string]string{}
	for word := range strings.FieldsSeq(words) {
		if key, value, is := strings.Cut(word, "="); is {
			e.Labels[key] = value
		} else {
			e.Names = append(e.Names, word)
		}
	}
	return e
}

func (r *rig) put(on int, e policy.Endpoint) {
	r.Table.Put(members.Key{Origin: listedHost(on), ID: e.ID}, e)
}

func (r *rig) add(on int, state, words string) { r.put(on, r.endpoint(state, words)) }

// shows checks the containers, each as NAME@HOST HEALTH [REMARK].
func (r *rig) shows(t *testing.T, want ...string) view {
	t.Helper()
	v, err := r.look(t.Context(), r.now)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, c := range v.listing.Containers {
		got = append(got, strings.TrimSpace(fmt.Sprintf("%s@%s %s %s", c.Name, c.Labels[HostLabel], c.Health, c.Remark)))
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	return v
}

func TestWhatIsShown(t *testing.T) {
	r := newRig()
	r.add(1, "healthy", "a "+HostLabel+"=forged")
	r.add(2, "starting", "b")
	r.add(2, "paused", "c")
	r.add(2, "later", "d")
	r.add(2, policy.StateNew, "wired-soon")
	r.add(2, policy.StateCopy, "copy")
	r.add(2, "unchecked", "unknown "+filter.UnknownLabel+"=labels")
	other := r.endpoint("unchecked", "elsewhere")
	other.Links[0].Segment = 2
	r.put(1, other)
	own := r.endpoint("unchecked", "host1")
	own.ID = api.HostOwner
	r.put(1, own)
	r.Table.Put(members.Key{ID: "laptop"}, r.endpoint("unchecked", "laptop"))
	pod := r.endpoint("unchecked", "pod app app=1")
	pod.Containers = []policy.Container{
		{Names: []string{"pod"}, Pod: true},
		{Names: []string{"app"}, Labels: pod.Labels, Profile: policy.Profile{ID: strings.Repeat("a", 64), State: "healthy"}},
		{Names: []string{"joining"}},
	}
	r.put(2, pod)
	v := r.shows(t, "a@host1 healthy", "b@host2 starting", "c@host2 paused", "d@host2 unhealthy", "pod@host2 unchecked", "app@host2 healthy")
	for _, c := range v.listing.Containers {
		if (c.Labels["app"] == "1") != (c.Name == "app") {
			t.Errorf("%s has the labels %v", c.Name, c.Labels)
		}
	}
	if !v.complete || !v.next.IsZero() {
		t.Errorf("the view is complete: %v, and due at %v", v.complete, v.next)
	}
}

// Namespaces and the containers of cloned machines have the same IDs on several hosts.
func TestIDsAreUnique(t *testing.T) {
	r := newRig()
	clone := r.endpoint("unchecked", "clone")
	plain := r.endpoint("unchecked", "plain")
	plain.ID = "net:[4026531840]"
	for on := 1; on <= 2; on++ {
		r.put(on, clone)
		r.put(on, plain)
	}
	ids := map[string]bool{}
	for _, c := range r.shows(t, "clone@host1 unchecked", "clone@host2 unchecked", "plain@host1 unchecked", "plain@host2 unchecked").listing.Containers {
		ids[c.ID] = len(c.ID) == 64
	}
	if len(ids) != 4 || !ids[clone.ID] {
		t.Errorf("the IDs are %v", ids)
	}
}

func TestAddressesOfDefaultNetwork(t *testing.T) {
	r := newRig()
	r.Shown = []string{"weave", "shared", "missing"}
	r.Subnet = netip.MustParsePrefix("10.32.0.0/12")
	for name, addresses := range map[string]string{
		"a": "10.0.0.1/24 10.32.0.1/12 fd00::1/64", "b": "10.32.5.2/24 fd00::2/64 fd00:5::2/64", "c": "10.0.0.3/24",
	} {
		var list []netip.Prefix
		for text := range strings.FieldsSeq(addresses) {
			list = append(list, netip.MustParsePrefix(text))
		}
		e := r.endpoint("unchecked", name)
		one := policy.Interface(0, netip.Addr{}, list)
		e.Addrs = one.Addrs
		e.Links = one.Links
		r.put(1, e)
	}
	var got []string
	for _, c := range r.shows(t, "a@host1 unchecked", "b@host1 unchecked", "c@host1 unchecked").listing.Containers {
		for _, i := range c.Interfaces {
			got = append(got, fmt.Sprint(c.Name, " ", i.Network.Name, " ", i.IPv4, " ", i.IPv6))
		}
	}
	slices.Sort(got)
	want := []string{
		"a weave 10.32.0.1/12 fd00::1/64", "b shared 10.32.5.2/24 fd00:5::2/64", "b weave 10.32.5.2/24 fd00::2/64", "c weave 10.0.0.3/24 invalid Prefix",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
	var d api.Description
	r.Describe(t.Context(), &d)
	if len(d.Problems) != 1 || !strings.Contains(d.Problems[0].Text, `no network "missing"`) {
		t.Errorf("the problems are %v", d.Problems)
	}
}

// A container whose host is away gives way only to a fit replica, and goes when its name does.
func TestAway(t *testing.T) {
	r := newRig()
	const compose = " com.docker.compose.project="
	r.add(1, "healthy", "web-1 web rule=a com.docker.compose.container-number=1")
	r.add(2, "healthy", "web-2 web rule=a com.docker.compose.container-number=2")
	r.add(2, "unchecked", "routed-otherwise web rule=b")
	r.add(1, "unchecked", "shop api"+compose+"shop")
	r.add(2, "unchecked", "blog api"+compose+"blog")
	r.add(1, "unhealthy", "db")
	r.add(2, "unchecked", "db")
	r.add(2, "unhealthy", "ill")
	here := []string{"web-1@host1 healthy", "shop@host1 unchecked", "db@host1 unhealthy"}
	away := append([]string{
		"web-2@host2 unhealthy away", "routed-otherwise@host2 unchecked away", "blog@host2 unchecked away", "db@host2 unchecked away", "ill@host2 unhealthy away",
	}, here...)

	r.hosts.Silent = []peer.Name{listedHost(2)}
	r.shows(t, away...)
	r.hosts.Silent = nil
	r.hosts.Listed[listedHost(2)] = false // it has restarted
	if v := r.shows(t, away...); v.complete || v.next != r.now.Add(lookAgain) {
		t.Errorf("the view is complete: %v, and due at %v", v.complete, v.next)
	}
	delete(r.hosts.Listed, listedHost(2))
	if v := r.shows(t, away...); v.complete || v.next != r.now.Add(dns.Grace) {
		t.Errorf("the view is complete: %v, and due at %v", v.complete, v.next)
	}
	r.now = r.now.Add(dns.Grace)
	r.hosts.Carried = peer.Carried{listedHost(2): true}
	r.shows(t, away...)
	r.hosts.Gone = []peer.Name{listedHost(2)}
	r.shows(t, here...)
	r.hosts.Gone = nil
	r.hosts.Carried[listedHost(2)] = false
	r.shows(t, here...)
}

func TestStopping(t *testing.T) {
	r := newRig()
	r.add(1, "stopping", "web")
	r.shows(t, "web@host1 unchecked stopping")
	r.add(2, "unchecked", "web")
	r.shows(t, "web@host1 unhealthy stopping", "web@host2 unchecked")
}

// BenchmarkList measures 10,000 containers of Compose with Traefik's labels: the listing after a change, and a request for the list.
func BenchmarkList(b *testing.B) {
	r := newRig()
	for i := range 10000 {
		name := fmt.Sprint("app", i/4)
		e := r.endpoint("healthy", fmt.Sprintf("%s-web-%d web traefik.enable=true traefik.http.routers.%[1]s.rule=Host(`%[1]s.example.com`) "+
			"traefik.http.routers.%[1]s.tls=true com.docker.compose.project=%[1]s com.docker.compose.service=web com.docker.compose.container-number=%[2]d "+
			"com.docker.compose.config-hash=%064[2]x com.docker.compose.oneoff=False com.docker.compose.version=2.40.0 "+
			"com.docker.compose.project.working_dir=/srv/%[1]s", name, i%4))
		e.Profile.Image = "nginx"
		e.Profile.Ports = []string{"80/tcp"}
		r.put(1+i%2, e)
	}
	b.Run("change", func(b *testing.B) {
		for b.Loop() {
			if v, err := r.look(b.Context(), r.now); err != nil || len(v.listing.Containers) != 10000 {
				b.Fatal(err)
			}
		}
	})
	b.Run("request", func(b *testing.B) {
		r.Dir = filepath.Join(b.TempDir(), "d")
		p := openDiscovery(r.DiscoveryConfig)
		var running sync.WaitGroup
		b.Cleanup(running.Wait)
		running.Go(func() { _ = p.Run(b.Context()) })
		dial := func(context.Context, string, string) (net.Conn, error) {
			return net.Dial("unix", filepath.Join(r.Dir, discovery.SocketName))
		}
		client := &http.Client{Transport: &http.Transport{DialContext: dial}}
		for b.Loop() {
			resp, err := client.Get("http://docker/containers/json")
			if err != nil {
				b.Fatal(err)
			}
			size, err := io.Copy(io.Discard, resp.Body)
			resp.Body.Close()
			if err != nil || size < 5e6 {
				b.Fatalf("got %d bytes: %v", size, err)
			}
		}
	})
}
