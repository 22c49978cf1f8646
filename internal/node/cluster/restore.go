package cluster

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/peer/control"
)

// A backup cannot know whether its password was retired since. If the state that it replaces cannot tell either, the host is on probation:
// it refuses the hosts that the backup does not know, because it would later carry their decisions into the network. The probation ends
// when a known host or one that this host has dialled shares the password, or when the operator invites a host.
//
// A backup from before a join takes the host out of that network. Its members may admit this host's key even without the password, and
// would merge the old state as an equal's. So that host forgets its targets, and its probation has no known hosts.

// keyRestored is present in a state that stems from a backup. It is part of networkState, so that a failed join does not end a probation.
const keyRestored = keyJoined + "/restored"

// Values of keyRestored.
const (
	restoredConfirmed   = "confirmed"
	restoredUnconfirmed = "unconfirmed"
	restoredBeforeJoin  = "before-join"
)

const (
	textProbation  = "that host was restored from a backup, and does not admit this one yet: see 'weave status' there"
	textBeforeJoin = "this host was restored from a backup from before it joined its network, and admits no other host: " +
		"'weave join' with a new invitation brings it back, and 'weave invite' begins another network"
	textUnconfirmed = "this host was restored from a backup whose password may be retired, so it has refused the unknown host at %s. " +
		"'weave connect' to a member of the network confirms the password. If this host can dial none, 'weave invite' does"
)

// Restore describes a backup, and returns the changes to it that keep retired passwords out. present is the state that it replaces.
func Restore(backup, present map[string][]byte) (r api.Restored, saves []store.Save) {
	if name := backup[keyName]; len(name) == len(peer.Name{}) {
		r.Name = peer.Name(name).String()
	}
	r.Targets = strings.Fields(string(backup[meshPrefix+"targets"]))
	r.Passwords = len(secretsIn(backup[keySecrets]))
	passwords := secretsIn(backup[keySecrets])
	unwanted := append(secretsIn(present[keyRetired]), secretsIn(present[keyWithdrawn])...)
	r.Outdated = len(present[keySecrets]) > 0 && overlap(passwords, unwanted)
	if r.Outdated {
		for _, key := range []string{keySecrets, keyLaunchSecrets, keyLearnt, keyRetired, keyWithdrawn, keyJoined} {
			saves = append(saves, store.Save{Key: key, Value: present[key]})
		}
	}

	sameHost := bytes.Equal(backup[keySeed], present[keySeed])
	sameJoin := bytes.Equal(backup[keyJoined], present[keyJoined])
	invitations := store.Save{Key: keyInvitations} // the backup's may have been used or withdrawn since
	mark := restoredConfirmed
	switch {
	case r.Outdated, sameHost && sameJoin:
		invitations.Value = present[keyInvitations]
		if last, ok := present[keyRestored]; ok {
			mark = string(last)
		}
	case sameHost && len(present[keyJoined]) > 0 && !overlap(passwords, secretsIn(present[keySecrets])):
		mark = restoredBeforeJoin
	case len(passwords) > 0, hasPins(backup): // an open network may have been closed since
		mark = restoredUnconfirmed
	}
	r.Unconfirmed = mark == restoredUnconfirmed
	r.BeforeJoin = mark == restoredBeforeJoin
	if r.BeforeJoin {
		r.Targets = nil
		saves = append(saves, store.Save{Key: meshPrefix + "targets"}, store.Save{Key: meshPrefix + "addresses"})
	}
	return r, append(saves, invitations, store.Save{Key: keyRestored, Value: []byte(mark)})
}

func hasPins(state map[string][]byte) bool {
	for key := range state {
		if strings.HasPrefix(key, meshPrefix+"pin/") {
			return true
		}
	}
	return false
}

// RestoredWithout reports whether a state stems from a backup, and has not joined with the invitation.
func RestoredWithout(state map[string][]byte, invitation string) bool {
	in, err := peer.ParseInvitation(invitation)
	return err == nil && state[keyRestored] != nil && !strings.HasPrefix(string(state[keyJoined]), markOf(in))
}

// A probation keeps unknown hosts from a restored one. The zero value admits all. The maps belong to the loop.
type probation struct {
	active  atomic.Bool
	warning atomic.Pointer[string] // nil until there is something to report
	known   map[[32]byte]bool      // nil for a backup from before a join
	refused map[*control.Conn]bool // until they are down
}

func (p *probation) open(st *store.Store, m Memory) {
	switch mark, _ := st.Get(keyRestored); string(mark) {
	case restoredUnconfirmed:
		p.known = keysOf(m.Mesh.Members())
	case restoredBeforeJoin:
		p.warning.Store(new(textBeforeJoin))
	default:
		return
	}
	p.refused = map[*control.Conn]bool{}
	p.active.Store(true)
}

func (p *probation) warnings() []string {
	if text := p.warning.Load(); text != nil && p.active.Load() {
		return []string{*text}
	}
	return nil
}

// passesProbation reports whether the mesh may see an event.
func (l *Mesh) passesProbation(ev control.Event) bool {
	p := &l.probation
	switch ev := ev.(type) {
	case control.Up:
		if p.active.Load() {
			l.examine(ev.Conn)
		}
		return !p.refused[ev.Conn]
	case control.Message:
		return !p.refused[ev.Conn]
	case control.Down:
		defer delete(p.refused, ev.Conn)
		return !p.refused[ev.Conn]
	}
	return true
}

// examine refuses a new connection, or ends the probation because of it.
func (l *Mesh) examine(c *control.Conn) {
	p := &l.probation
	switch v := l.View.Load(); {
	case c.Static == v.Self.X25519, slices.Contains(v.Expelled, c.Static): // the mesh refuses these, with its own reasons
	case c.Dialled != "", p.known[c.Static]:
		l.endProbation()
	default:
		p.refused[c] = true
		c.Close(textProbation)
		if p.known != nil {
			p.warning.Store(new(fmt.Sprintf(textUnconfirmed, c.Remote.Addr())))
		}
	}
}

// endProbation admits all hosts that have the password. Any goroutine may call it.
func (l *Mesh) endProbation() {
	if l.probation.active.Swap(false) {
		l.Store.Keep(store.Save{Key: keyRestored, Value: []byte(restoredConfirmed)})
		l.Log.Info("the restored state is confirmed; new hosts are admitted again")
	}
}
