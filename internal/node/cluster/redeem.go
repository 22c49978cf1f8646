package cluster

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/peer/control"
)

// A join is a transaction on the state file. BeginJoin keeps a copy of what it replaces, and CommitJoin deletes the copy. If the daemon
// fails or is killed in between, AbortJoin brings the copy back.

var (
	// networkState lists the key prefixes of all that other hosts can influence, and of the passwords. The remaining keys describe this
	// host and its containers.
	networkState = []string{
		keySecrets, keyLaunchSecrets, keyInvitations, keyJoined, meshPrefix,
		"ipam/", "policy/", "network/", "occupants/", "confirmed/", "uses/", clientPrefix, "dns/",
	}
	// hostState lists the exceptions: the version of this host's record must not go back, and its containers keep their addresses.
	hostState = []string{keyVersion, "ipam/holding/"}
)

func isNetworkState(key string) bool {
	return hasPrefixIn(key, networkState) && !hasPrefixIn(key, hostState)
}

// deletions returns the changes that delete the network's state under some prefixes.
func deletions(st *store.Store, prefixes []string) (all []store.Save) {
	for _, prefix := range prefixes {
		for _, r := range st.List(prefix) {
			if isNetworkState(r.Key) {
				all = append(all, store.Save{Key: r.Key})
			}
		}
	}
	return all
}

// ErrRotated means that the network no longer accepts the passwords of a Pass.
var ErrRotated = errors.New("the password was changed during the join: 'weave invite' makes a new invitation")

// A Pass is what an invitation yields.
type Pass struct {
	at      string // the target that has granted it
	mark    string
	learnt  string // for keyLearnt
	secrets []peer.Secret
}

// markOf returns how the value of keyJoined begins.
func markOf(in peer.Invitation) string {
	psk := in.PSK()
	return hex.EncodeToString(psk[:8]) + "@"
}

// Joined reports whether this host has joined with the invitation given to launch. It then adds the inviting host to the targets.
func (m *Memory) Joined(st *store.Store, cfg *config.Config) bool {
	in, err := peer.ParseInvitation(cfg.Invitation)
	if err != nil {
		return false
	}
	joined, _ := st.Get(keyJoined)
	_, stillLearnt := st.Get(keyLearnt)
	at, again := strings.CutPrefix(string(joined), markOf(in))
	if !again || !stillLearnt || !m.Password() {
		return false
	}
	invitedBy(cfg, at)
	return true
}

// JoinedWith reports whether a state has completed a join with the invitation.
func JoinedWith(state map[string][]byte, invitation string) bool {
	in, err := peer.ParseInvitation(invitation)
	return err == nil && state[keyUnjoin] == nil && strings.HasPrefix(string(state[keyJoined]), markOf(in))
}

// HadPeer reports whether this host has been in a network with others.
func (m *Memory) HadPeer() bool { return m.Mesh.HadPeer || len(m.Mesh.Pins)+len(m.Mesh.Rulings) > 0 }

// Redeem fetches the passwords with the invitation in cfg. The invitation stays valid for this host.
func (m *Memory) Redeem(ctx context.Context, cfg config.Config) (Pass, error) {
	in, err := peer.ParseInvitation(cfg.Invitation)
	if err != nil {
		return Pass{}, err
	}
	t, err := m.dialler(cfg, nil)
	if err != nil {
		return Pass{}, err
	}
	at, gift, err := t.Redeem(ctx, in.Addresses, in.PSK(), nil)
	if err != nil {
		return Pass{}, err
	}
	list, shared, err := parseCredentials(gift)
	if err != nil {
		return Pass{}, err
	}
	pass := Pass{at: at, mark: markOf(in), learnt: learntByGuest, secrets: list}
	if shared {
		pass.learnt = learntByAll
	}
	return pass, nil
}

// dialler returns a transport that does not listen.
func (m *Memory) dialler(cfg config.Config, secrets []peer.Secret) (*control.Transport, error) {
	return control.New(control.Config{
		Private: m.Identity.X25519Private(), PSKs: PSKsOf(secrets), Port: control.DefaultPort, Source: cfg.Host, Log: cfg.Log.With("part", "control"),
	})
}

// Self returns the records by which other hosts know this one.
func Self(st *store.Store) []store.Save { return append(st.List("identity/"), st.List(keyVersion)...) }

// Known returns the names of the hosts that this one has met.
func Known(st *store.Store, cfg config.Config) map[peer.Name]peer.PublicKey {
	return savedMesh(st, cfg.Log).Pins
}

// BeginJoin replaces this host's passwords by those of a pass, and stores the range in cfg unless the user has chosen it. The host forgets
// its invitations and its rulings. Unless it returns to its own network, it also forgets its peers and targets. found is the content of
// the state file before Recall.
func (m *Memory) BeginJoin(st *store.Store, cfg *config.Config, pass Pass, returns bool, found []store.Save) error {
	kept := slices.DeleteFunc(slices.Clone(found), func(r store.Save) bool {
		return r.Key == keyVersion || r.Key != keyLaunchPeers && !hasPrefixIn(r.Key, networkState)
	})
	forgotten := []string{keyInvitations, keyRetired, keyRange, keyShunned, rulingPrefix} // the network sends its own retired passwords and rulings
	if !returns {
		forgotten = append(forgotten, keyWithdrawn, keyClientSecrets, meshPrefix)
		kept = append(kept, shun(st, pass))
	}
	before, err := json.Marshal(kept)
	if err != nil {
		return err
	}
	saves := deletions(st, forgotten)
	if cfg.Addresses.Unchosen {
		saves = append(saves, store.Save{Key: keyRange, Value: []byte(cfg.Addresses.Range.String())})
	}
	if err := st.Update(slices.Concat(saves, []store.Save{
		saveSecrets(pass.secrets),
		{Key: keyUnjoin, Value: before},
		{Key: keyLearnt, Value: []byte(pass.learnt)},
		{Key: keyJoined, Value: []byte(pass.mark + pass.at)},
	})); err != nil {
		return err
	}
	m.Secrets = pass.secrets
	m.Mesh = savedMesh(st, cfg.Log)
	m.Mesh.Targets = append(m.Mesh.Targets, pass.at) // for a launch that resumes
	invitedBy(cfg, pass.at)
	return nil
}

// shun returns the change that adds the passwords of a pass to keyShunned.
func shun(st *store.Store, pass Pass) store.Save {
	ids := append(failedJoins(st), peer.IDsOf(pass.secrets)...)
	value, _ := json.Marshal(slices.Compact(slices.Sorted(slices.Values(ids)))) // numbers always marshal
	return store.Save{Key: keyShunned, Value: value}
}

// failedJoins returns the content of keyShunned.
func failedJoins(st *store.Store) (ids []peer.SecretID) {
	value, _ := st.Get(keyShunned)
	_ = json.Unmarshal(value, &ids) // it may be missing
	return ids
}

// Shunned returns the passwords whose holders this host refuses at its start. A network may still list a host whose join has failed as a
// member. It may then dial that host and give it the password, if the host has none.
func (m *Memory) Shunned(st *store.Store) []peer.SecretID {
	if len(m.Secrets) > 0 {
		return nil
	}
	return failedJoins(st)
}

// CommitJoin makes a join final.
func CommitJoin(st *store.Store) error { return st.Update([]store.Save{{Key: keyUnjoin}}) }

// AbortJoin undoes a join that is not final, if there is one.
func AbortJoin(st *store.Store) error {
	value, begun := st.Get(keyUnjoin)
	if !begun {
		return nil
	}
	var before []store.Save
	if err := json.Unmarshal(value, &before); err != nil {
		return fmt.Errorf("read the state from before an interrupted join: %w", err)
	}
	st.Keep(slices.Concat(deletions(st, networkState), before, []store.Save{{Key: keyUnjoin}})...)
	return nil
}

// TakenRange returns the range that this host has taken from its network, or an invalid prefix. get reads the state file.
func TakenRange(get func(key string) ([]byte, bool)) netip.Prefix {
	text, _ := get(keyRange)
	taken, _ := netip.ParsePrefix(string(text))
	return taken
}

// invitedBy adds the inviting host to the targets.
func invitedBy(cfg *config.Config, target string) {
	if !slices.Contains(cfg.Peers, target) {
		cfg.Peers = append(slices.Clip(cfg.Peers), target)
	}
}
