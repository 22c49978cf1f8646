package peer

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/internal/util/spelling"
)

// matchesPeer reports whether text is the given name or nickname.
func matchesPeer(text string, n Name, nickname string) bool {
	if nickname != "" && text == nickname {
		return true
	}
	meant, err := ParseName(text)
	return err == nil && meant == n
}

// knownAs returns the one pinned peer whose name or nickname is text, with its key.
func (m *Mesh) knownAs(text string) (found decision, fault string) {
	var all []decision
	for n, k := range m.topo.pins {
		nickname := ""
		if s := m.topo.crdt.get(n); s != nil {
			nickname = s.Record.Nickname
		}
		if matchesPeer(text, n, nickname) {
			all = append(all, decision{k, Ruling{Name: n, Nickname: spelling.Printable(nickname, maxRuledNickname, spelling.ControlsMarked)}})
		}
	}
	return only(text, all)
}

// only returns the single peer in all, or the zero decision if all is empty. It returns a fault if several peers match.
func only(text string, all []decision) (found decision, fault string) {
	slices.SortStableFunc(all, func(a, b decision) int { return cmp.Compare(a.Name.number(), b.Name.number()) })
	all = slices.CompactFunc(all, func(a, b decision) bool { return a.Name == b.Name })
	switch len(all) {
	case 0:
		return decision{}, ""
	case 1:
		return all[0], ""
	}
	return decision{}, fmt.Sprintf("%d hosts are called %s: name one of %s", len(all), text, labels(all))
}

func labels(all []decision) string {
	const most = 10
	var out []string
	for _, d := range all[:min(len(all), most)] {
		out = append(out, Label(d.Name, d.Nickname))
	}
	if len(all) > most {
		out = append(out, fmt.Sprintf("%d more", len(all)-most))
	}
	return strings.Join(out, ", ")
}

// expel bans the key of a peer from the whole network.
func (m *Mesh) expel(text string) RulingResult {
	found, fault := m.knownAs(text)
	switch {
	case fault != "":
		return RulingResult{Fault: fault}
	case found.Name.IsZero():
		if gone, _ := only(text, m.refused(text)); !gone.Name.IsZero() {
			return RulingResult{Peer: gone.Name} // already expelled; succeed so that the caller can repeat its follow-up steps
		}
		return RulingResult{Fault: fmt.Sprintf("no host is known here as %s: 'weave status peers' and 'weave status ipam' show the names", text)}
	case found.Name == m.cfg.Name:
		return RulingResult{Fault: "this is the host itself: expel it on another one, or run 'weave leave' here"}
	}
	return m.issue(found.Name, m.newRuling(found, true))
}

// remove bans a key, which may be our own, and makes all peers forget its host.
func (m *Mesh) remove(in Remove) RulingResult {
	d := m.newRuling(decision{in.Key, Ruling{Name: in.Name, Nickname: spelling.Printable(in.Nickname, maxRuledNickname, spelling.ControlsMarked)}}, true)
	d.Exit = ExitRemoved
	if in.Key == m.cfg.Identity.PublicKey() {
		d.Exit = ExitLeft
		if m.cfg.Ephemeral > 0 && m.topo.rulings[in.Key].At <= farewellAt {
			d.At = farewellAt
		}
	}
	return m.issue(in.Name, d)
}

// refused returns the banned keys of the peers that match text, newest ruling first. "" matches all peers.
func (m *Mesh) refused(text string) (all []decision) {
	for k, r := range m.topo.rulings {
		if r.Refused && (text == "" || matchesPeer(text, r.Name, r.Nickname)) {
			all = append(all, decision{k, r})
		}
	}
	slices.SortFunc(all, func(a, b decision) int {
		return cmp.Or(cmp.Compare(b.At, a.At), slices.Compare(a.key[:], b.key[:]))
	})
	return all
}

// admitAgain admits the key that a peer last presented, in place of the key pinned to its name.
func (m *Mesh) admitAgain(text string) RulingResult {
	var asked []decision
	for n, t := range m.topo.rejected {
		if matchesPeer(text, n, t.nickname) {
			asked = append(asked, decision{t.key, Ruling{Name: n, Nickname: spelling.Printable(t.nickname, maxRuledNickname, spelling.ControlsMarked)}})
		}
	}
	refused := m.refused(text)
	next, fault := only(text, slices.Concat(asked, refused))
	known, unclear := m.knownAs(text)
	if fault = cmp.Or(fault, unclear); fault != "" {
		return RulingResult{Fault: fault}
	}
	if next.Name.IsZero() {
		next.Name, next.Nickname = known.Name, known.Nickname
	} else if pinned, ok := m.topo.pins[next.Name]; ok {
		known = decision{pinned, Ruling{Name: next.Name, Nickname: next.Nickname}}
	}
	switch {
	case next.Name.IsZero():
		return RulingResult{Fault: m.noneRefusedText(text)}
	case next.Name == m.cfg.Name || !known.Name.IsZero() && m.present(known.Name):
		return RulingResult{Fault: fmt.Sprintf("%s is in the network, with the key known for it: if it was just reinstalled, try again in a minute;"+
			" if two hosts have this name, launch one with another", Label(next.Name, next.Nickname))}
	}
	var all []decision
	if !known.Name.IsZero() {
		all = append(all, m.newRuling(known, true))
	}
	if t, ok := m.topo.rejected[next.Name]; ok {
		next.key = t.key
	} else if !known.Name.IsZero() {
		next.key = PublicKey{} // the peer has not tried to connect here; an earlier ban is of another key
	}
	if m.topo.rulings[next.key].Refused {
		all = append(all, m.newRuling(next, false))
	}
	delete(m.topo.rejected, next.Name)
	return m.issue(next.Name, all...)
}

func (m *Mesh) noneRefusedText(text string) string {
	all := m.refused("")
	if len(all) == 0 {
		return fmt.Sprintf("no host known as %s is refused here", text)
	}
	return fmt.Sprintf("no host known as %s is refused here; these are: %s", text, labels(all))
}

// newRuling returns a ruling that supersedes the stored one for the same key.
func (m *Mesh) newRuling(d decision, refused bool) decision {
	d.Refused, d.At = refused, max(uint64(max(m.now.UnixMilli(), 0)), m.topo.rulings[d.key].At+1)
	d.Exit = ExitExpelled
	return d
}

// issue applies and spreads an operator's rulings about the peer n.
func (m *Mesh) issue(n Name, all ...decision) RulingResult {
	m.applyRulings(0, all...)
	for _, d := range all {
		if m.topo.rulings[d.key].At != d.At {
			return RulingResult{Fault: fmt.Sprintf("%d refused hosts know the password, which is the limit: run 'weave password rotate --force', and try again", maxRulings)}
		}
	}
	return RulingResult{Peer: n}
}
