package cluster

import (
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
)

// Keys of the state file. The Save effects of the mesh are stored under meshPrefix.
const (
	keySeed          = "identity/seed"     // 32 bytes
	keyName          = "identity/name"     // six bytes
	keySecrets       = "secrets"           // see peer.MarshalSecrets
	keyLaunchSecrets = "launch/secrets"    // the IDs of the passwords that launch was given
	keyLearnt        = "secrets/learnt"    // present unless launch was given the passwords, see learntByAll
	keyClientSecrets = "secrets/clients"   // admit no host, but the keys of clients may be derived from them
	keyRetired       = "secrets/retired"   // by rotations, on all hosts; see retired.go
	keyWithdrawn     = "secrets/withdrawn" // retired on this host alone
	keyInvitations   = "invitations"       // the open invitations, as JSON
	keyJoined        = "joined"            // the invitation that this host joined with, see Memory.Joined
	keyRunning       = "running"           // present while the daemon runs; at start it indicates a crash
	keyLaunchPeers   = "launch/peers"      // the peers that launch was given, one per line
	keyRange         = "joined/range"      // the range that this host has taken from its network
	keyShunned       = "joined/shunned"    // the IDs of the passwords of a join that has failed, as JSON
	keyUnjoin        = "unjoin"            // present during a join: the records that it replaces, as JSON
	keyVersion       = meshPrefix + "version"
	meshPrefix       = "mesh/"
	clientPrefix     = "client/" // package clients saves these
)

// Memory is the content of the state file at start.
type Memory struct {
	Identity peer.Identity
	Name     peer.Name
	Mesh     peer.Saved
	Crashed  bool
	launched []string  // the peers of the last launch
	Settled  time.Time // when the state arrived on this machine
	Secrets  []peer.Secret
	note     string // how this start differs from what its options say
}

// Password reports whether the network has a password.
func (m *Memory) Password() bool { return dataplane.Sealed(m.Secrets) }

// Recall reads the state file, and creates the identity if there is none.
func Recall(st *store.Store, cfg config.Config) (m Memory, err error) {
	seed, old := st.Get(keySeed)
	if m.Identity, err = identity(st, seed, old); err != nil {
		return m, err
	}
	if m.Name, err = name(st, cfg.Name, m.Identity); err != nil {
		return m, err
	}
	if m.Settled, err = settle(st, thisMachine()); err != nil {
		return m, err
	}
	_, m.Crashed = st.Get(keyRunning)
	if peers, _ := st.Get(keyLaunchPeers); len(peers) > 0 {
		m.launched = strings.Split(string(peers), "\n")
	}
	m.Mesh = savedMesh(st, cfg.Log)
	err = m.choosePasswords(st, cfg)
	return m, err
}

const textNotOpen = "--open has no effect: this host keeps the password that it has stored. Only 'weave reset' drops it"

// choosePasswords sets the passwords of this run. A host without any makes one, unless it is open or must first agree with its peers.
func (m *Memory) choosePasswords(st *store.Store, cfg config.Config) error {
	if m.Secrets = sameLaunchSecrets(st, cfg); len(m.Secrets) > 0 {
		return nil
	}
	given, err := cfg.Secrets()
	if err != nil {
		return err
	}
	given = peer.AddSpellings(given, launchedWithMark(st, cfg.Passwords, given))
	if m.Secrets, err = recallSecrets(st, cfg, given, m.Crashed); err != nil {
		return err
	}
	switch {
	case cfg.PasswordFault != "" && (!m.Password() || isProvisional(st)):
		return errors.New(cfg.PasswordFault)
	case cfg.PasswordFault != "":
		m.note = "this host uses its stored passwords, because " + cfg.PasswordFault
	case overlap(given, storedSecrets(st, keyRetired)) && !cfg.Restarted:
		m.note = textGivenRetired
	case cfg.Open && len(given) == 0 && m.Password() && !cfg.Resume && !cfg.KeepPasswords && cfg.Invitation == "":
		m.note = textNotOpen
	case !cfg.Open && len(m.Secrets) == 0 && !m.expectsPeers():
		m.Secrets = []peer.Secret{newSecret()}
		mark := learntByNone
		if m.HadPeer() {
			mark = learntByAll
		}
		return st.Update([]store.Save{saveSecrets(m.Secrets), {Key: keyLearnt, Value: []byte(mark)}})
	}
	return nil
}

// expectsPeers reports whether a peer of an earlier run may still be in the network.
func (m *Memory) expectsPeers() bool {
	for _, key := range m.Mesh.Members() {
		if r := m.Mesh.Rulings[key]; !r.Refused && r.Exit != peer.ExitReset {
			return true
		}
	}
	return false
}

// sameLaunchSecrets returns the stored passwords if a daemon of this very launch has crashed, and otherwise nil. The launch's passwords
// cannot have changed, and traffic would wait a tenth of a second for each to be derived again.
func sameLaunchSecrets(st *store.Store, cfg config.Config) []peer.Secret {
	running, _ := st.Get(keyRunning)
	if len(running) == 0 || string(running) != cfg.Instance || len(cfg.Passwords) == 0 || cfg.KeepPasswords {
		return nil
	}
	kept, _ := st.Get(keySecrets)
	list, _ := peer.UnmarshalSecrets(kept) // recallSecrets reports damage
	return list
}

// savedMesh returns what the mesh has saved. It logs and skips unreadable entries.
func savedMesh(st *store.Store, log *slog.Logger) (saved peer.Saved) {
	for _, s := range st.List(meshPrefix) {
		if err := saved.Restore(strings.TrimPrefix(s.Key, meshPrefix), s.Value); err != nil {
			log.Warn("cannot read part of the saved state; ignoring it", "err", err)
		}
	}
	return saved
}

// identity returns the identity with the stored seed. If no seed is stored, it creates and stores one.
func identity(st *store.Store, seed []byte, stored bool) (peer.Identity, error) {
	if stored && len(seed) != peer.KeyLen {
		return peer.Identity{}, fmt.Errorf("the key in %s is damaged: restore the file, or 'weave reset' to start anew", st.Path())
	}
	if stored {
		return peer.IdentityFromSeed([peer.KeyLen]byte(seed)), nil
	}
	id, err := peer.NewIdentity(rand.Reader)
	if err != nil {
		return id, err
	}
	made := id.Seed()
	return id, st.Put(keySeed, made[:])
}

// name returns the given name, else the stored one, else the one derived from the key.
func name(st *store.Store, given string, id peer.Identity) (n peer.Name, err error) {
	stored, _ := st.Get(keyName)
	switch {
	case given != "":
		if n, err = peer.ParseName(given); err != nil {
			return n, err
		}
	case len(stored) == len(n):
		return peer.Name(stored), nil
	default:
		n = peer.NameFromKey(id.PublicKey())
	}
	return n, st.Put(keyName, n[:])
}

// Targets returns the initial targets: those given to launch, or the saved list with --resume or after a crash of a launch with the same
// targets. A service keeps the saved list too, unless its configuration names other targets than before. With --resume, given
// targets are from an edited file, and replace only those that were given before.
func (m Memory) Targets(cfg config.Config) []string {
	same := slices.Equal(m.launched, cfg.Peers)
	besides := func(given []string) []string {
		return slices.DeleteFunc(slices.Clone(m.Mesh.Targets), func(t string) bool { return slices.Contains(given, t) })
	}
	switch {
	case cfg.Resume && !same && len(cfg.Peers) > 0:
		return slices.Concat(cfg.Peers, besides(slices.Concat(cfg.Peers, m.launched)))
	case cfg.Resume, m.Crashed && same:
		return m.Mesh.Targets
	case cfg.Service && (same || len(cfg.Peers) == 0):
		return slices.Concat(cfg.Peers, besides(cfg.Peers))
	}
	return cfg.Peers
}

// BeginRun records that the daemon is running.
func BeginRun(st *store.Store, cfg config.Config) {
	st.Keep(
		store.Save{Key: keyRunning, Value: []byte(cfg.Instance)},
		store.Save{Key: keyLaunchPeers, Value: []byte(strings.Join(cfg.Peers, "\n"))},
	)
}

// EndRun records an orderly shutdown, as opposed to a crash or a fatal error.
func EndRun(st *store.Store) { st.Keep(store.Save{Key: keyRunning}) }
