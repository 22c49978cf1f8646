package policies

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/policy"
)

const (
	fencesAtOnce = 8 // a write spends most of its time waiting
	fenceTimeout = 10 * time.Second
)

// fences is the state for connections to the outside, which a runtime.Fence in each namespace restricts.
type fences struct {
	rules  []filter.OutRule            // of the policy in force
	spaces map[runtime.Identity]*space // the namespaces of this host's endpoints
	of     map[string]runtime.Identity // by owner ID
	unread map[string]error            // by owner ID: why a label cannot be read
	stale  map[runtime.Identity]*space // to be reviewed
}

func newFences() fences {
	return fences{
		spaces: map[runtime.Identity]*space{}, stale: map[runtime.Identity]*space{}, of: map[string]runtime.Identity{}, unread: map[string]error{},
	}
}

// A space is a namespace. It has several owners while Docker starts a container in several networks.
type space struct {
	at     runtime.Attachment
	owners map[string][]runtime.Attachment
	name   string
	fence  *runtime.Fence // what it has; nil if that is unknown
	err    error          // of the last write
}

// doubt forgets what the namespaces have. An earlier daemon may have left the fences of another policy, or of a container that was unknown.
func (f *fences) doubt() {
	for _, s := range f.spaces {
		s.fence = nil
	}
}

// locateAll locates the endpoints of this host that an input may have changed.
func (l *Enforcer) locateAll(in policy.Input) {
	for _, e := range ownIn(in, maps.Keys(l.fences.of)) {
		l.locate(e.ID)
	}
}

// locate records the namespace of an endpoint of this host, and schedules its review.
func (l *Enforcer) locate(id string) {
	f := &l.fences
	coming := l.touched.attachments(id) // first, because each ends only after Endpoints has it
	list := append(l.Ends.Attachments(id), coming...)
	var had runtime.Attachment
	if s := f.spaces[f.of[id]]; s != nil {
		had = s.at
		delete(s.owners, id)
		f.stale[f.of[id]] = s
	}
	delete(f.of, id)
	delete(f.unread, id)
	if len(list) == 0 {
		return
	}
	e := l.Table.Get(members.Key{Origin: l.Name, ID: id})
	for _, c := range append(slices.Clip(e.Containers), policy.Container{Names: e.Names, Labels: e.Labels}) {
		if err := filter.CheckLabels(c.Labels); err != nil {
			f.unread[id] = fmt.Errorf("the container %s is denied connections, because %w; correct that, and create it again", append(slices.Clip(c.Names), id)[0], err)
			break
		}
	}
	at := had // Docker's interface enters later than its namespace is known
	if i := slices.IndexFunc(list, func(a runtime.Attachment) bool { return !a.Target.ID.IsZero() }); i >= 0 {
		at = list[i]
	}
	if at.Target.ID.IsZero() {
		return
	}
	s := f.spaces[at.Target.ID]
	if s == nil || s.reusedBy(at.Target) {
		s = &space{owners: map[string][]runtime.Attachment{}, fence: &runtime.Fence{}}
	}
	if at.Target.Cookie == 0 && len(coming) > 0 && s.fence != nil && !s.fence.Open() { // before Linux 5.14 it may be another all the same
		s.fence = nil
	}
	s.at = at
	s.owners[id] = list
	f.of[id] = at.Target.ID
	f.spaces[at.Target.ID] = s
	f.stale[at.Target.ID] = s
}

// reusedBy reports whether a namespace with the same inode is another.
func (s *space) reusedBy(t runtime.Target) bool {
	reused, certain := s.at.Target.Reused(t)
	return reused && certain
}

// fenceAll schedules the review of all namespaces, if the policy has or had rules for the outside.
func (l *Enforcer) fenceAll() {
	had := len(l.fences.rules)
	l.fences.rules = nil
	if l.parsed != nil && !l.parsed.Audit {
		l.fences.rules = l.parsed.OutRules()
	}
	if had+len(l.fences.rules) > 0 {
		maps.Copy(l.fences.stale, l.fences.spaces)
	}
}

// writeFences writes the fences of the scheduled namespaces where they differ. It begins none after a deadline. A namespace that has lost
// its last interface keeps the rules of its label.
func (l *Enforcer) writeFences(deadline time.Time) {
	if len(l.fences.stale) == 0 {
		return
	}
	defer l.noteFences()
	var writes errgroup.Group
	writes.SetLimit(fencesAtOnce)
	for id, s := range l.fences.stale {
		if time.Now().After(deadline) {
			break
		}
		delete(l.fences.stale, id)
		want := l.wantedFence(s)
		if len(s.owners) == 0 {
			delete(l.fences.spaces, id)
		}
		if s.fence != nil && reflect.DeepEqual(*s.fence, want) {
			continue
		}
		writes.Go(func() error { return l.writeFence(s, want) })
	}
	if err := writes.Wait(); err != nil && l.due.fence.IsZero() {
		l.due.fence = time.Now().Add(policyRetry)
	}
}

// writeFence writes a namespace's fence, and returns an error if that must be repeated.
func (l *Enforcer) writeFence(s *space, want runtime.Fence) error {
	ctx, cancel := context.WithTimeout(context.Background(), fenceTimeout)
	defer cancel()
	unknown := s.fence == nil && s.err == nil
	s.fence = nil
	s.err = nil
	err := l.Ends.Fence(ctx, s.at, want)
	switch {
	case errors.Is(err, netlink.ErrNoTarget): // it has just ended, or a user's daemon has yet to take it over
		return err
	case err == nil, want.Open() && unknown: // a kernel without nf_tables has none to remove
		s.fence = &want
	default:
		s.err = err
	}
	return s.err
}

// retryFences repeats the writes that have failed.
func (l *Enforcer) retryFences() {
	l.due.fence = time.Time{}
	for id, s := range l.fences.spaces {
		if s.fence == nil {
			l.fences.stale[id] = s
		}
	}
}

// wantedFence returns the fence for a namespace.
func (l *Enforcer) wantedFence(s *space) (f runtime.Fence) {
	var best filter.Endpoint // the owner of which most is known
	var own []netip.Prefix
	for _, id := range slices.Sorted(maps.Keys(s.owners)) {
		k := members.Key{Origin: l.Name, ID: id}
		e := l.Table.ForFilter(k, l.Table.Get(k))
		for _, a := range s.owners[id] {
			f.Links = append(f.Links, a.Name())
			own = append(own, a.Addresses...)
		}
		if best.ID == "" || len(e.Labels[filter.UnknownLabel]) < len(best.Labels[filter.UnknownLabel]) {
			best = e
		}
	}
	claim := best.Claim(filter.LabelOut)
	f.Label = fenceRules(claim.OutRules())
	if best.Unlabelled() && len(l.Ends.Recorded(filter.LabelOut)) > 0 { // unlike a label's rules, these end with its interfaces
		f.Policy = fenceRules(filter.Claim{Value: "none"}.OutRules())
	} else {
		f.Policy = fenceRules(l.members.Concerning(l.fences.rules, own))
	}
	if len(s.owners) == 0 && s.fence != nil {
		f = *s.fence
		f.Policy = nil
	}
	s.name = append(slices.Clip(best.Names), s.at.Target.Text)[0]
	if f.Open() {
		return runtime.Fence{}
	}
	for _, p := range own {
		f.Inside = append(f.Inside, p.Masked())
	}
	f.Inside = slices.Compact(slices.SortedFunc(slices.Values(f.Inside), netip.Prefix.Compare))
	f.Links = slices.Compact(slices.Sorted(slices.Values(f.Links)))
	return f
}

// fenceRules converts rules for a runtime.Fence. Within a run of rules with one action, it joins those with equal protocols and ports.
func fenceRules(rules []filter.OutRule) (list []runtime.FenceRule) {
	run := map[string]int{} // indexes into list
	for i, r := range rules {
		if i > 0 && rules[i-1].Action != r.Action {
			clear(run)
		}
		service := fmt.Sprint(r.Protos, r.Ports)
		if at, has := run[service]; has {
			list[at].To = append(list[at].To, r.Nets...)
			continue
		}
		run[service] = len(list)
		k := kernelRule(r.Rule, "")
		list = append(list, runtime.FenceRule{Allow: k.Allow, To: slices.Clone(r.Nets), Protos: k.Protos, Ports: k.Ports})
	}
	return list
}

// fault returns why a namespace lacks its fence, or nil. s may be nil.
func (s *space) fault() error {
	if s == nil || s.err == nil {
		return nil
	}
	return fmt.Errorf("the rules for the connections of %s to the outside cannot be written: %w; see 'weave check' for what the kernel lacks", s.name, s.err)
}

// noteFences publishes a problem for each label that cannot be read, and for each fence that is missing.
func (l *Enforcer) noteFences() {
	var texts []string
	for _, err := range l.fences.unread {
		texts = append(texts, err.Error())
	}
	for _, s := range l.fences.spaces {
		if err := s.fault(); err != nil {
			texts = append(texts, err.Error())
		}
	}
	slices.Sort(texts)
	l.unfenced.Store(&texts)
}
