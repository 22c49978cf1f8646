package mesh

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
)

// Strangers can join a host that is launched without its stored password, and decide whatever members can. The host must not carry that
// into the closed network. So such a launch sets a copy of the network's state aside, and the host accepts none of that network's passwords
// or members until the copy is back in place. The open run goes on with the original, so a network that is opened on purpose loses nothing.
//
//	closed ──launch without a password──► open ──retire the old password──► the copy is forgotten
//	   ▲                                   │ └──it gets a new password, and is launched with that──► the copy is forgotten
//	   └──launch with any other password───┘
//	      or with the stored ones
//
// A password that is new to the host leads back too, because the closed network may have changed its own meanwhile.

// Keys of the state file.
const (
	asidePrefix = "aside/" // followed by a key of the closed network's state
	// keyMovedOn is present if a member of the closed network gave the open one a password. That is then the stored password.
	keyMovedOn = asidePrefix + "moved-on"
)

var (
	// networkState lists the key prefixes of all that other hosts can influence, and of the passwords. The remaining keys describe this
	// host and its containers.
	networkState = []string{
		keySecrets, keyLaunchSecrets, keyInvitations, keyJoined, meshPrefix, ownPrefix,
		"ipam/", "policy/", "network/", "occupants/", "confirmed/", "uses/", "client/", "dns/",
	}
	// hostState lists the exceptions: the version of this host's record must not go back, and its containers keep their addresses.
	hostState = []string{keyVersion, "ipam/holding/"}
)

const (
	textOpened = "the last run had a password, and this one has none"
	textBack   = "this host ran without its password for a time. It has its earlier state again: " +
		"changes to the policy, clients, networks and hosts from that time are dropped"
	textServiceKeeps = "the service is given no password, and uses the stored one. " +
		"To do without one, stop the service and run 'weave launch', which says how to go on"
)

var errAside = api.Invalid("this host was launched without that password, and could bring unauthenticated changes into the protected network: " +
	"'weave stop', and launch it with the password")

// networkRecords returns the records of the network's state under a prefix, with keys that lack the prefix.
func networkRecords(st *store.Store, prefix string) (all []store.Save) {
	for _, part := range networkState {
		for _, r := range st.List(prefix + part) {
			r.Key = strings.TrimPrefix(r.Key, prefix)
			if !hasPrefixIn(r.Key, hostState) {
				all = append(all, r)
			}
		}
	}
	return all
}

// deletions returns the changes that delete records.
func deletions(records []store.Save) []store.Save {
	for i := range records {
		records[i].Value = nil
	}
	return records
}

// dropAside returns the changes that delete the copy.
func dropAside(st *store.Store) []store.Save { return deletions(st.List(asidePrefix)) }

// setAside returns the changes that copy the network's state.
func setAside(st *store.Store) (saves []store.Save) {
	for _, r := range networkRecords(st, "") {
		saves = append(saves, store.Save{Key: asidePrefix + r.Key, Value: append([]byte{}, r.Value...)})
	}
	return saves
}

// bringBack returns the changes that replace the network's state by the copy.
func bringBack(st *store.Store) []store.Save {
	return slices.Concat(deletions(networkRecords(st, "")), networkRecords(st, asidePrefix), dropAside(st))
}

// settleAside brings the copy back, forgets it or leaves it, as a launch with the given passwords requires. It reports whether the copy is
// back.
func settleAside(st *store.Store, cfg config.Config, given []peer.Secret) (back bool, _ error) {
	aside, current := storedSecrets(st, asidePrefix+keySecrets), storedSecrets(st, keySecrets)
	_, learnt := st.Get(keyLearnt)
	_, movedOn := st.Get(keyMovedOn)
	switch {
	case len(aside) == 0:
		return false, nil
	case overlap(current, aside), len(current) > 0 && !learnt: // the host has been launched with a password since, so the copy is stale
		return false, st.Update(dropAside(st))
	case overlap(given, current) && !overlap(given, aside):
		return false, st.Update(dropAside(st))
	case len(given) > 0, cfg.Invitation != "", wantsStored(st, cfg) && !movedOn:
		return true, st.Update(bringBack(st))
	}
	return false, nil
}

// moveOn returns the change that sets keyMovedOn, if the open network's first password is from this host or another member of the closed
// one. The caller holds s.mu.
func (s *Secrets) moveOn(from peer.Name) []store.Save {
	if len(*s.aside.Load()) == 0 || len(s.list) > 0 {
		return nil
	}
	v := s.mesh.View.Load()
	pins := savedMesh(s.mesh.Store, asidePrefix+meshPrefix, slog.New(slog.DiscardHandler)).Pins
	if from != v.Self.Name && !slices.ContainsFunc(v.Peers, func(p *peer.PeerView) bool { return p.Name == from && p.Key == pins[from] }) {
		return nil
	}
	return []store.Save{{Key: keyMovedOn, Value: []byte{1}}}
}

// forgetAside deletes the copy with all its passwords. The caller holds s.mu.
func (s *Secrets) forgetAside(ctx context.Context) error {
	if err := s.mesh.Store.Update(dropAside(s.mesh.Store)); err != nil {
		return err
	}
	s.aside.Store(new([]peer.Secret))
	return s.mesh.Apply(ctx, peer.Secrets{IDs: peer.IDsOf(s.list)})
}

// asideWarning returns the warning that a copy is set aside. which is the argument that names its password.
func (s *Secrets) asideWarning(which string) string {
	launch := "'weave launch --resume'"
	if _, movedOn := s.mesh.Store.Get(keyMovedOn); movedOn {
		launch = "a launch with that password"
	}
	return fmt.Sprintf("this host has left a network with a password. 'weave stop' and %s return to it if you give its other options again, and drop what was changed meanwhile. "+
		"To stay for good: 'weave password retire %s'", launch, which)
}
