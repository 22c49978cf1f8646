package names

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"weave.example/weave/dns/single"
	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
)

const (
	// claimsTimeout limits the wait for other hosts' claims before a new one is made.
	claimsTimeout = 3 * time.Second
	claimsPoll    = 10 * time.Millisecond
	// unwatchedClaim limits the claim of a stopped container whose removal weave cannot detect.
	unwatchedClaim = time.Minute
)

// ClaimsConfig holds the dependencies of Claims.
type ClaimsConfig struct {
	Loop      *Singles // nil if names are not served; nothing is claimed then
	Names     *Server  // likewise
	Records   *inventory.Records
	Residents *inventory.Residents
	Ports     *ports.Ports
	Networks  *ports.Networks
	Engines   inventory.Engines
	Projects  func() map[string]bool // those of Compose that have containers on any host
	Log       *slog.Logger
}

// Claims makes and ends the claims of this host's containers.
type Claims struct {
	ClaimsConfig
	due chan struct{} // wakes Reap
}

// NewClaims returns the Claims of a host.
func NewClaims(cfg ClaimsConfig) *Claims {
	return &Claims{ClaimsConfig: cfg, due: make(chan struct{}, 1)}
}

// Claim claims the service of a container that gets an interface in a segment. It fails if the container is a copy, unless it is too late
// to refuse it. release takes the claim back if it is new in that segment.
func (cs *Claims) Claim(ctx context.Context, c runtime.Container, segment uint16, late bool) (release func(context.Context), err error) {
	network := cs.Networks.NameOf(segment)
	claimed := func() bool { return slices.Contains(cs.Loop.Claims().Own[c.ID].Networks, network) }
	had := claimed()
	release = func(ctx context.Context) {
		if claimed() && !had {
			_, _ = cs.Loop.Call(ctx, single.Retract{ID: c.ID, Network: network}) // fails only when ctx ends
		}
	}
	switch {
	case cs.Loop == nil:
	case !late:
		err = cs.claimStarting(ctx, c, segment)
	case c.PID != 0:
		err = cs.claimAttached(ctx, c, segment)
	default:
		if why := cs.claimStarting(ctx, c, segment); why != nil {
			cs.Log.Warn("a container was recognized too late to refuse it; it starts without names", "why", why)
		}
	}
	if pod := cs.claimPod(ctx, c); err == nil && !late {
		err = pod
	}
	if err != nil && !cs.IsCopy(c.ID) { // the core keeps a claim that could not be saved
		release(ctx)
	}
	return release, err
}

// claimPod claims the pod of a labelled container too, and fails if that pod is a copy. An engine may give a pod's labels only to its
// members.
func (cs *Claims) claimPod(ctx context.Context, member runtime.Container) error {
	infra, _ := cs.Residents.Get(cs.Residents.OwnerOf(member.ID))
	if !infra.Infra || infra.ID == member.ID {
		return nil
	}
	if on, _ := member.Single(); on {
		pod := cs.Records.Container(infra.ID)
		pod.Engine = infra.Engine
		pod.Dir = infra.Dir
		pod.Aliases = cs.Names.Of(infra.ID)
		pod.Labels = member.Labels
		if err := cs.claimAttached(ctx, pod); err != nil {
			return err
		}
		cs.Unname(ctx, infra.ID)
	}
	return cs.Refusal(infra.ID)
}

// claimStarting makes a claim, and fails for a copy. A copy is judged anew once in each run of its container.
func (cs *Claims) claimStarting(ctx context.Context, c runtime.Container, segment uint16) error {
	v := cs.Loop.Claims()
	w := single.Want{Claim: cs.claimOf(c, cs.Networks.NameOf(segment))}
	w.Yields = c.SingleByVolume() // its volumes may not be known yet
	w.Claim = v.Inherit(w.Claim)
	switch {
	case c.PID != 0:
		w.Starting = w.Started == 0 || w.Started != v.Own[c.ID].Started
	case !cs.Ports.Has(c.ID): // a network driver knows no process, and is asked for each network
		w.Starting = true
	case !slices.Contains(v.Own[c.ID].Networks, w.Networks[0]) && v.Rival(w.Claim) != nil: // it keeps its names in its other networks
		return api.Invalid(v.Refusal(w.Claim))
	}
	return cmp.Or(cs.claim(ctx, w), cs.Refusal(c.ID))
}

// claimAttached claims the service of a container in the networks of its ports, and in further segments.
func (cs *Claims) claimAttached(ctx context.Context, c runtime.Container, segments ...uint16) error {
	if cs.Loop == nil {
		return nil
	}
	return cs.claim(ctx, single.Want{Claim: cs.claimOf(c, cs.networksOf(c.ID, segments...)...)})
}

// networksOf returns the networks of an owner's ports, and of further segments.
func (cs *Claims) networksOf(owner string, segments ...uint16) (in []string) {
	for _, p := range cs.Ports.Of(owner) {
		segments = append(segments, p.Segment)
	}
	slices.Sort(segments)
	for _, segment := range slices.Compact(segments) {
		in = append(in, cs.Networks.NameOf(segment))
	}
	return in
}

// claimOf returns a container's claim in some networks.
func (cs *Claims) claimOf(c runtime.Container, in ...string) single.Claim {
	had := cs.Loop.Claims().Own[c.ID] // not every caller knows the labels
	on, _ := c.Single()
	one := single.Claim{
		ID: c.ID, Name: c.Name, Service: cmp.Or(had.Service, c.Service()), Networks: in, Engine: c.Engine, Dir: c.Dir,
		Single: on || had.Single, Volume: c.NamedVolume && c.SingleByVolume(),
	}
	if _, pod := api.PodOf(c.Labels, nil); pod { // a cluster has its own names
		one.Service = ""
	}
	if !c.Started.IsZero() {
		one.Started = c.Started.UnixMilli()
	}
	for _, name := range append([]string{c.Name, cmp.Or(c.Hostname, c.Name)}, c.Aliases...) {
		one.Aliases = append(one.Aliases, strings.ToLower(name))
		for _, e := range c.Endpoints {
			one.Aliases = append(one.Aliases, strings.ToLower(name+"."+e.Network))
		}
	}
	one.Yields = one.Volume
	return cs.Loop.Claims().Inherit(one)
}

// claim records a claim, if it matters. It fails only if a container that may be a copy would go unnoticed.
func (cs *Claims) claim(ctx context.Context, w single.Want) error {
	v := cs.Loop.Claims()
	had, known := v.Own[w.ID]
	strict := w.Single || len(w.Moves) > 0 || v.Rival(w.Claim) != nil
	if cs.Loop == nil || w.Service == "" || len(w.Networks) == 0 || !known && !strict && !w.Volume {
		return nil
	}
	for until := time.Now().Add(claimsTimeout); w.Single && w.Starting && !known && time.Now().Before(until); {
		if cs.Names.Known() && cs.Loop.Claims().Complete || !wait.Sleep(ctx, claimsPoll) {
			break
		}
	}
	reply, err := cs.Loop.Call(ctx, w)
	if err = cmp.Or(err, reply.Err); err != nil && strict && (!known || had.Copy) {
		return fmt.Errorf("record the host of %s: %w", w.Service, err)
	}
	return nil
}

// Contested reports whether Claim may refuse any container.
func (cs *Claims) Contested() bool { return cs.Loop.Claims().Contested() }

// Hooked adds what a hook knows to a container's claim. The hook of an exit knows only the directory.
func (cs *Claims) Hooked(ctx context.Context, c runtime.Container) error {
	if c.Running {
		return cs.claimAttached(ctx, c)
	}
	one := cs.Loop.Claims().Own[c.ID]
	one.Dir = c.Dir
	return cs.claim(ctx, single.Want{Claim: one})
}

// Renamed moves a container's claim to its new name.
func (cs *Claims) Renamed(ctx context.Context, c runtime.Container) error {
	one := cs.claimOf(c, cs.Loop.Claims().Own[c.ID].Networks...)
	one.Service = c.Service()
	one.Dir = cs.Loop.Claims().Own[c.ID].Dir
	err := cmp.Or(cs.claim(ctx, single.Want{Claim: one}), cs.claimAttached(ctx, c))
	cs.Unname(ctx, c.ID)
	return err
}

// IsCopy reports whether a container's service belongs to another host.
func (cs *Claims) IsCopy(id string) bool { return cs.Loop.Claims().Own[id].Copy }

// Refusal returns an error for the user if a container is a copy.
func (cs *Claims) Refusal(id string) error {
	if v := cs.Loop.Claims(); v.Own[id].Copy {
		return api.Invalid(v.Refusal(v.Own[id]))
	}
	return nil
}
