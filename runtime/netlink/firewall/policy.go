package firewall

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/nft"
	"weave.example/weave/stack/tally"
)

// policyTable keeps the nftables table of one policy. The Firewall's mutex guards it.
type policyTable struct {
	podTable // zero for the network's policy
	fallbacks
	fw      *Firewall
	log     *slog.Logger
	policy  *runtime.Policy // nil: none
	written *written        // what the kernel has; nil: unknown
	refused error           // why the last rewrite has failed; written is nil then
	sides   sideNumbers

	generation uint64 // counts the changes that may forbid an allowed flow

	denials tallyReader
	unread  []tally.Count // denials from a table that was removed
}

// fallbacks are the features that the kernel lacks.
type fallbacks struct {
	plain      bool // it has no maps with ranges, so all rules are tried in order
	byName     bool // it cannot match a port's bridge, so ports are matched by name
	unrecorded bool // it cannot record denials
}

// repair rewrites the table if it is not intact or another program has changed its elements. It removes a table that is not wanted.
func (t *policyTable) repair(tampered bool) error {
	if t.generation == 0 { // the policy of an earlier daemon stays until the first is set
		return nil
	}
	if t.policy == nil {
		return t.remove()
	}
	if intact, err := t.intact(); err != nil || intact && !tampered {
		return err
	}
	if t.refused == nil {
		t.log.Info("rewriting the policy's table")
	}
	return t.rewrite()
}

// intact reports whether the table is as it was written, and no copy. It compares counts, and does not read the thousands of rules.
func (t *policyTable) intact() (bool, error) {
	if t.written == nil {
		return false, nil
	}
	seen, err := nft.Inspect(t.fw.ns, t.table())
	if err != nil || !seen.Exists || shapeOf(seen) != t.written.shape() {
		return false, err
	}
	return t.original()
}

// original reports whether the table is no copy from a saved ruleset.
func (t *policyTable) original() (bool, error) {
	conn, err := nft.Open(t.fw.ns)
	if err != nil {
		return false, err
	}
	defer conn.Close()
	rules, err := conn.Rules(t.table(), families[0].set("needed")) // no change of the policy touches this chain
	return len(rules) > 0 && nft.Original(rules[0].UserData), err
}

func (t *policyTable) table() nft.Table {
	family := nft.FamilyBridge
	if t.routed {
		family = nft.FamilyInet
	}
	return nft.Table{Family: family, Name: t.fw.bridge + cmp.Or(t.suffix, policySuffix)}
}

// SetPolicy atomically replaces the bridge's policy; nil removes it. The segments get it from ContinuePolicy. Flows that are still allowed
// continue, and unchanged rules keep their counters. The caller must not use p afterwards. A failure closes the bridge, see
// runtime.PolicyRefusal.
func (fw *Firewall) SetPolicy(p *runtime.Policy) error {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	first := fw.policy.generation == 0
	fw.counterNames = nil
	for i := 0; p != nil && i < len(p.Rules); i++ {
		fw.counterNames = append(fw.counterNames, counterName(p.Rules[i].Text))
	}
	err := fw.policy.set(p)
	if err != nil {
		err = fmt.Errorf("set policy: %w", err)
	}
	return errors.Join(err, fw.leaveBehind(first))
}

// HasPolicy reports whether a policy may be in force, possibly that of an earlier daemon.
func (fw *Firewall) HasPolicy() bool {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	if fw.policy.policy != nil {
		return true
	}
	seen, err := nft.Inspect(fw.ns, fw.policy.table())
	return seen.Exists || err != nil
}

// ChangeMembers adds members to the policy's sides and removes members from them.
func (fw *Firewall) ChangeMembers(list []runtime.PolicyChange) error {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	err := fw.policy.changeMembers(list)
	return errors.Join(err, fw.changeSegments(list))
}

func (t *policyTable) changeMembers(list []runtime.PolicyChange) error {
	if t.policy == nil || len(list) == 0 {
		return nil
	}
	for _, c := range list {
		t.policy.Members[c.Side] = withMember(t.policy.Members[c.Side], c)
	}
	if t.written != nil {
		err := t.writeMembers(list)
		if err == nil {
			return nil
		}
		t.log.Debug("cannot change the policy's members; rewriting its table", "err", err)
	}
	if err := t.rewrite(); err != nil {
		return fmt.Errorf("change members: %w", err)
	}
	return nil
}

// writeMembers applies changes to t.written and to the table. It then begins a generation if they may forbid a flow that the table has.
func (t *policyTable) writeMembers(list []runtime.PolicyChange) error {
	b := t.table().Batch()
	// An allowed flow can become forbidden, unless members were only added and the policy has only allow rules and denies by default.
	recheck := t.policy.Allow || slices.ContainsFunc(t.policy.Rules, func(r runtime.PolicyRule) bool { return !r.Allow })
	for _, c := range list {
		recheck = recheck || !c.Added
		t.written.change(b, c)
	}
	reach := t.written.reach
	t.written.setReach(b, t.reachable(t.written))
	if err := t.fw.commit(b); err != nil || !recheck {
		return err
	}
	if maps.Equal(reach, t.written.reach) && !t.mayHaveJudged(list) { // the rules do not see a hairpin
		return nil
	}
	return t.nextGeneration()
}

// withMember applies a change to a list of members, in place.
func withMember(list []netip.Addr, c runtime.PolicyChange) []netip.Addr {
	i := slices.Index(list, c.Addr)
	switch {
	case c.Added && i < 0:
		return append(list, c.Addr)
	case !c.Added && i >= 0:
		list[i] = list[len(list)-1]
		return list[:len(list)-1]
	}
	return list
}

// change adds the effects of a member change on its side and on that side's unions to a batch.
func (w *written) change(b *nft.Batch, c runtime.PolicyChange) {
	set := func(number uint32, in bool) {
		m := memberID{number, c.Addr}
		if _, was := w.members[m]; was == in {
			return
		}
		write := b.AddElements
		if w.members[m] = struct{}{}; !in {
			delete(w.members, m)
			write = b.DelElements
		}
		write(memberSet(m.family()), m.element())
		if number == w.about {
			write(m.family().set("selves"), m.itself())
		}
	}
	set(w.numbers[c.Side], c.Added)
	for _, u := range w.unions[c.Side] {
		parts := w.parts[u]
		union := parts[len(parts)-1]
		set(union, slices.ContainsFunc(parts[:len(parts)-1], func(n uint32) bool {
			_, in := w.members[memberID{n, c.Addr}]
			return in
		}))
	}
}

// set replaces the policy. It writes only the difference if the table's contents are known. nil removes the table.
func (t *policyTable) set(policy *runtime.Policy) error {
	t.generation++
	switch t.policy = policy; {
	case policy == nil:
		t.refused = nil
		return errors.Join(t.remove(), t.fw.updateGate())
	case t.written == nil:
		return t.rewrite()
	}
	return t.quietly(func() error {
		p := t.newProgram(t.written, t.plan())
		p.difference()
		err := p.commit()
		if t.written = p.after; err != nil {
			t.log.Debug("cannot update the policy's table; rewriting it", "err", err)
			return t.rewriteNow()
		}
		return t.fw.updateGate()
	})
}

func (t *policyTable) remove() error {
	t.unread, _ = t.readDenials() // a failure must not keep the policy in force
	t.written, t.denials = nil, nil
	seen, err := nft.Inspect(t.fw.ns, t.table())
	if err != nil || !seen.Exists { // a kernel without nf_tables has no table
		return nil
	}
	b := t.table().Batch()
	b.DelTable()
	if err := t.fw.commit(b); !errors.Is(err, unix.EPERM) { // a table that another program owns has none of weave's rules
		return err
	}
	return nil
}

// quietly suspends notifications while it writes the network's policy.
func (t *policyTable) quietly(write func() error) error {
	if t.ofPods() {
		return write()
	}
	return t.fw.quietly(write)
}

// rewrite writes the whole table, whatever it contains. It keeps the tracked flows if it can.
func (t *policyTable) rewrite() error { return t.quietly(t.rewriteNow) }

// rewriteNow is the last resort of every write, so its result closes or opens the bridge. A single failure closes nothing.
func (t *policyTable) rewriteNow() error {
	err := t.rebuild()
	if err != nil && t.refused == nil {
		err = t.rebuild()
	}
	if err != nil {
		t.written = nil
	}
	t.refused = err
	return errors.Join(err, t.fw.updateGate())
}

func (t *policyTable) rebuild() error {
	t.written = nil
	seen, err := nft.Inspect(t.fw.ns, t.table())
	if err != nil {
		return err
	}
	if !seen.Exists {
		t.denials = nil
	} else if original, _ := t.original(); !original {
		seen.Sets = slices.DeleteFunc(seen.Sets, isDynamic) // a copy has missed connections, see beginTracking
	}
	if err = t.writeSupported(seen, false); err == nil || !seen.Exists {
		return err
	}
	if t.refused == nil {
		t.log.Warn("the policy's table was changed by another program; replacing it and forgetting its flows", "err", err)
	}
	return t.writeSupported(nft.Contents{}, true)
}

// writeSupported writes the whole table. If the kernel refuses it, it retries without maps of ranges, the module
// nft_meta_bridge or the module nft_limit.
func (t *policyTable) writeSupported(seen nft.Contents, replace bool) error {
	err := t.writeAll(seen, replace, t.plan())
	if !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.ENOENT) {
		return err
	}
	had := t.fallbacks
	for less := 1; less < 1<<3; less++ { // each bit gives up one feature
		t.fallbacks = fallbacks{byName: had.byName || less&1 != 0, plain: had.plain || less&2 != 0, unrecorded: had.unrecorded || less&4 != 0}
		if t.writeAll(seen, replace, t.plan()) == nil {
			t.log.Info("the kernel lacks nftables features; policies use a fallback",
				"linear_rules", t.plain, "ports_by_name", t.byName, "unrecorded_denials", t.unrecorded)
			return nil
		}
	}
	t.fallbacks = had
	return err
}

// plan returns the best plan that the kernel supports.
func (t *policyTable) plan() runtime.PolicyPlan {
	if t.plain {
		return runtime.PlainPlan(t.policy)
	}
	return runtime.PlanPolicy(t.policy)
}

// writeAll writes the whole table over the contents seen. With replace it deletes the table first.
func (t *policyTable) writeAll(seen nft.Contents, replace bool, plan runtime.PolicyPlan) error {
	p := t.newProgram(&written{edition: unusedEdition(seen)}, plan)
	p.writeAll(seen)
	if replace {
		return t.replace(p)
	}
	if err := p.commit(); err != nil {
		return err
	}
	t.written = p.after
	return nil
}

// replace deletes the table and writes p in one transaction, so that a failure leaves the old one. The sets of ranges cannot come first
// here, so it then makes every flow be judged again.
func (t *policyTable) replace(p *program) error {
	all := t.table().Batch()
	all.DelTable()
	all.Append(p.early)
	all.Append(p.Batch)
	if err := t.fw.commit(all); err != nil {
		return err
	}
	t.written = p.after
	return t.nextGeneration()
}

// PolicyCounts returns the counters of the policy's rules by their text, and the other counters by name, summed over all segments.
func (fw *Firewall) PolicyCounts() (map[string]runtime.PolicyCount, error) {
	fw.mu.Lock()
	defer fw.mu.Unlock()
	if fw.policy.policy == nil {
		return nil, nil
	}
	sum := map[string]runtime.PolicyCount{}
	return sum, fw.policy.addCounts(sum, slices.Collect(maps.Values(fw.segments))...)
}

// addCounts adds the counters of the table, and of those of the same name in segments, to sum.
func (t *policyTable) addCounts(sum map[string]runtime.PolicyCount, segments ...*Firewall) (err error) {
	if t.policy == nil {
		return nil
	}
	texts := map[string]string{}
	for i := range t.policy.Rules {
		texts[counterName(t.policy.Rules[i].Text)] = t.policy.Rules[i].Text
	}
	for _, fw := range append(segments, t.fw) {
		counters, failed := nft.Counters(fw.ns, t.table())
		if !errors.Is(failed, unix.ENOENT) { // another program has just flushed the table, or the segment is behind
			err = errors.Join(err, failed)
		}
		for name, c := range counters {
			name = cmp.Or(texts[name], name)
			sum[name] = runtime.PolicyCount{Packets: sum[name].Packets + c.Packets, Bytes: sum[name].Bytes + c.Bytes}
		}
	}
	return err
}

// clonePolicy returns a copy of p with its own lists of members.
func clonePolicy(p *runtime.Policy) *runtime.Policy {
	if p == nil {
		return nil
	}
	out := *p
	out.Members = make([][]netip.Addr, len(p.Members))
	for i, m := range p.Members {
		out.Members[i] = slices.Clone(m)
	}
	return &out
}
