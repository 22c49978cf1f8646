package cluster

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/peer"
)

// Secrets holds the passwords that this peer accepts, and passes them to the control transport, the session loop and the mesh. A change
// applies to future handshakes and does not itself close any connection.
type Secrets struct {
	mesh  *Mesh
	port  uint16 // for targets without a port
	log   *slog.Logger
	host  HostAddresses
	offer string // see resumeOffer
	note  string // see Memory

	onRetire []func() []string

	look chan struct{}      // capacity 1; signals a new view, in which a peer may need a password
	got  chan []peer.Secret // passwords, from other hosts
	told chan []peer.Secret // retired passwords, from other hosts

	mu          sync.Mutex
	list        []peer.Secret     // peer.NoPassword comes last
	guests      map[[32]byte]bool // keys of hosts that may connect without a password, see newpassword.go
	invitations []invitation
	rotation    rotation // the latest that has begun here

	retired atomic.Pointer[[]peer.Secret] // under keyRetired; written under mu

	pairing pairing
}

// OpenSecrets returns the Secrets for the passwords in m and the stored invitations.
func (l *Mesh) OpenSecrets(m Memory, host HostAddresses) *Secrets {
	s := &Secrets{
		mesh: l, port: uint16(host.Cfg.Port), log: host.Log.With("part", "secrets"),
		host: host, look: make(chan struct{}, 1), got: make(chan []peer.Secret, 16), told: make(chan []peer.Secret, 64),
		list: m.Secrets, offer: resumeOffer(m, host.Cfg), note: m.note,
	}
	l.probation.open(l.Store, m)
	s.retired.Store(new(storedSecrets(l.Store, keyRetired)))
	if mark, _ := l.Store.Get(keyLearnt); string(mark) == learntByAll || isProvisional(l.Store) || len(s.list) == 0 && !host.Cfg.Open {
		s.guests = keysOf(m.Mesh.Members())
	}
	s.setPSKs()
	if s.offer != "" {
		s.log.Warn(s.offer)
	}
	for _, text := range s.startWarnings() {
		s.log.Warn(text)
	}
	if open, public := s.openness(); public {
		s.log.Warn(open)
	} else if open != "" {
		s.log.Info(open)
	}
	l.Subscribe(peer.ChannelSecret, s.received)
	l.Subscribe(peer.ChannelRetired, s.receivedRetired)
	l.watchers = append(l.watchers, func(*peer.View) { queue.Wake(s.look) })
	s.recallInvitations()
	s.openPairing()
	return s
}

// setPSKs passes the passwords to the transport. Without a password, only an open host admits others than its guests. The caller holds s.mu.
func (s *Secrets) setPSKs() {
	list := s.list
	if !s.host.Cfg.Open && len(s.guests) > 0 {
		list = realSecrets(list)
	}
	s.mesh.Transport.SetPSKs(PSKsOf(list), s.guests)
}

// realSecrets returns the list without peer.NoPassword.
func realSecrets(list []peer.Secret) []peer.Secret {
	return slices.DeleteFunc(slices.Clone(list), func(s peer.Secret) bool { return s == peer.NoPassword })
}

// recallSecrets returns the passwords to accept at start: those given to launch, or else the stored ones. It also uses the stored ones after
// a crash or a restart, if launch was given the same passwords as then.
func recallSecrets(st *store.Store, cfg config.Config, given []peer.Secret, crashed bool) ([]peer.Secret, error) {
	kept, _ := st.Get(keySecrets)
	before, known := st.Get(keyLaunchSecrets)
	provisional := isProvisional(st)
	if len(given) == 0 && len(kept) > 0 && (!provisional || !cfg.Open) {
		return peer.UnmarshalSecrets(kept)
	}
	launched := marshalIDs(given)
	same := bytes.Equal(before, launched)
	list, saves := given, []store.Save{{Key: keyLearnt}}
	switch {
	case provisional:
		if hasClients(st) {
			saves = append(saves, store.Save{Key: keyClientSecrets, Value: kept})
		}
	case known && cfg.KeepPasswords, len(given) > 0 && (crashed || cfg.Restarted) && same && len(kept) > 0:
		last, err := peer.UnmarshalSecrets(kept)
		if err != nil {
			return nil, err
		}
		if cfg.KeepPasswords {
			list, saves[0] = resumeSecrets(given, last, dataplane.Sealed(last))
		} else {
			list = last
			saves = nil
		}
	}
	if retired := storedSecrets(st, keyRetired); len(kept) > 0 && overlap(list, retired) {
		list, saves = peer.AddSpellings(except(list, retired), storedSecrets(st, keySecrets)), nil
	}
	saves = append(saves, saveSecrets(list), store.Save{Key: keyLaunchSecrets, Value: launched})
	if err := st.Update(saves); err != nil {
		return nil, err
	}
	return list, nil
}

// withMark returns a password as it is spelt behind a byte order mark. Stored passwords may have that spelling, and peers or clients may
// depend on it. Only its key is stored, so it can be found only from the password.
func withMark(password string) string { return "\ufeff" + password }

// launchedWithMark returns the secrets that the last launch had for the same passwords behind a byte order mark. given has the secrets
// of the passwords as they are.
func launchedWithMark(st *store.Store, passwords []string, given []peer.Secret) (list []peer.Secret) {
	before, _ := st.Get(keyLaunchSecrets)
	if len(storedSecrets(st, keySecrets)) == 0 || bytes.Equal(before, marshalIDs(given)) { // a derivation takes long
		return nil
	}
	for _, password := range passwords {
		for _, spelling := range peer.Spellings(withMark(password)) {
			if s := peer.SecretOf(spelling); bytes.Contains(before, []byte(s.ID.String())) {
				list = append(list, s)
			}
		}
	}
	return list
}

// storedSecrets returns the passwords under a key, or none if they are unreadable.
func storedSecrets(st *store.Store, key string) []peer.Secret {
	value, _ := st.Get(key)
	return secretsIn(value)
}

// secretsIn is like storedSecrets, for a stored value.
func secretsIn(value []byte) []peer.Secret {
	list, _ := peer.UnmarshalRetired(value)
	return realSecrets(list)
}

// overlap reports whether two lists have a secret in common.
func overlap(a, b []peer.Secret) bool {
	return slices.ContainsFunc(a, func(s peer.Secret) bool { return slices.Contains(b, s) })
}

// except returns the secrets of a that b lacks.
func except(a, b []peer.Secret) []peer.Secret {
	return slices.DeleteFunc(slices.Clone(a), func(s peer.Secret) bool { return slices.Contains(b, s) })
}

func marshalIDs(list []peer.Secret) []byte { return fmt.Append(nil, peer.IDsOf(list)) }

// PSKsOf returns the pre-shared keys of the secrets, in the same order.
func PSKsOf(list []peer.Secret) [][32]byte {
	var out [][32]byte
	for _, s := range list {
		out = append(out, s.PSK)
	}
	return out
}

// saveSecrets returns the change that stores list as the accepted passwords.
func saveSecrets(list []peer.Secret) store.Save {
	return store.Save{Key: keySecrets, Value: peer.MarshalSecrets(list)}
}

// ForClients returns the secrets under which clients may have been added: the accepted ones, those that rotations have retired, and those
// that are kept for clients alone. A client is admitted by its own key, so none of them lets anybody in.
func (s *Secrets) ForClients() []peer.Secret {
	return slices.Concat(s.mesh.Sessions.Secrets(), *s.retired.Load(), storedSecrets(s.mesh.Store, keyClientSecrets))
}

// change replaces the accepted passwords. It stores them, together with more, before it uses them.
func (s *Secrets) change(ctx context.Context, next []peer.Secret, more ...store.Save) error {
	if overlap(except(next, s.list), *s.retired.Load()) {
		return errRetired
	}
	if err := s.mesh.Store.Update(append(more, saveSecrets(next))); err != nil {
		return err
	}
	s.list = next
	s.setPSKs()
	s.mesh.Sessions.Accept(next)
	return s.mesh.Apply(ctx, peer.Secrets{IDs: peer.IDsOf(next)})
}

// AddPassword implements api.AddPassword.
func (s *Secrets) AddPassword(ctx context.Context, password string) error {
	added, err := peer.SecretsOf([]string{password})
	if err != nil {
		return err
	}
	if len(added) == 0 {
		return errBlank
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.list) == 0 {
		return s.learn(ctx, added[0])
	}
	withdrawn := storedSecrets(s.mesh.Store, keyWithdrawn)
	next, err := peer.AddSecret(realSecrets(s.list), added[0])
	if revived := slices.Contains(next, added[0]) && overlap(added, withdrawn); err != nil && !revived {
		return api.Invalid(err.Error())
	}
	next = peer.AddSpellings(next, added[1:])
	if !dataplane.Sealed(s.list) {
		next = append(next, peer.NoPassword)
	}
	return s.change(ctx, next, append(s.confirm(), saveWithdrawn(except(withdrawn, added)))...)
}

var errBlank = api.Invalid("the password is blank")

// RetirePassword implements api.RetirePassword.
func (s *Secrets) RetirePassword(ctx context.Context, which string) (warnings []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ids := s.find(which)
	if len(ids) == 0 {
		return nil, errBlank
	}
	if len(s.list) > 0 && !dataplane.Sealed(s.list) {
		return nil, api.Invalid("the network is being given a password: try again once 'weave password list' shows that all peers accept it")
	}
	next := s.list
	for i, id := range ids {
		if i > 0 && !slices.Contains(peer.IDsOf(next), id) {
			continue // this spelling was never added
		}
		if next, err = peer.RetireSecret(next, id); err != nil {
			return nil, api.Invalid(err.Error())
		}
	}
	if lost := s.strangers(next); len(lost) > 0 {
		warnings = append(warnings, fmt.Sprintf("%s accepts none of the passwords left here, so traffic with it ends within two minutes:"+
			" add one of them there, or the retired one here again, by 'weave password add'", api.Listed(lost)))
	}
	s.guests = nil // or they would be sent the new password
	dropped := except(s.list, next)
	if others := accepting(s.mesh.View.Load(), dropped); len(others) > 0 {
		warnings = append(warnings, "the password still admits hosts at "+api.Listed(others)+": retire it there too")
	}
	withdrawn := append(except(storedSecrets(s.mesh.Store, keyWithdrawn), dropped), dropped...)
	forClients := store.Save{Key: keyClientSecrets, Value: peer.MarshalSecrets(except(storedSecrets(s.mesh.Store, keyClientSecrets), dropped))}
	return warnings, s.change(ctx, next, append(s.learntAlone(), saveWithdrawn(withdrawn), forClients)...)
}

// strangers returns the nicknames of the reachable peers that accept none of the secrets.
func (s *Secrets) strangers(list []peer.Secret) (names []string) {
	v := s.mesh.View.Load()
	for _, p := range v.Peers {
		if _, ok := peer.CommonSecret(list, p.Secrets); !ok && p.Name != v.Self.Name {
			names = append(names, p.Nickname)
		}
	}
	return names
}

// find returns the IDs that which stands for. which is a password, or an ID as Passwords shows it.
func (s *Secrets) find(which string) []peer.SecretID {
	if n, err := strconv.ParseUint(which, 16, 64); err == nil && len(which) == 16 {
		for _, have := range s.list {
			if have.ID == peer.SecretID(n) {
				return []peer.SecretID{have.ID}
			}
		}
	}
	return spellingIDs(which)
}

// spellingIDs returns the IDs of all spellings in which a password may be stored. The usual one is first.
func spellingIDs(password string) (ids []peer.SecretID) {
	for _, text := range slices.Concat(peer.Spellings(password), peer.Spellings(withMark(password))) {
		ids = append(ids, peer.SecretOf(text).ID)
	}
	return ids
}

// Passwords implements api.ListPasswords.
func (s *Secrets) Passwords() []api.Password {
	s.mu.Lock()
	defer s.mu.Unlock()
	v := s.mesh.View.Load()
	var ids []peer.SecretID // this host's first
	hosts := map[peer.SecretID][]string{}
	add := func(id peer.SecretID, nickname string) {
		if hosts[id] == nil && id != peer.NoPassword.ID {
			ids = append(ids, id)
		}
		hosts[id] = append(hosts[id], nickname)
	}
	for _, have := range s.list {
		add(have.ID, v.Self.Nickname)
	}
	for _, p := range v.Peers {
		for _, id := range p.Secrets {
			if p.Name != v.Self.Name {
				add(id, p.Nickname)
			}
		}
	}
	var out []api.Password
	retired := peer.IDsOf(s.unwanted())
	for _, id := range ids {
		slices.Sort(hosts[id])
		out = append(out, api.Password{ID: id.String(), Accepted: len(hosts[id]), Peers: len(v.Peers), Hosts: hosts[id], Retired: slices.Contains(retired, id)})
	}
	return out
}

// If the passwords are managed elsewhere, as in a Kubernetes Secret, hosts learn of a change at different times and may restart meanwhile.
// With config.Config.KeepPasswords they therefore keep accepting the old passwords until FollowPasswords is called with only set.

// FollowPasswords implements api.FollowPasswords.
func (s *Secrets) FollowPasswords(ctx context.Context, lines []string, only bool) (waiting []string, err error) {
	passwords, err := config.ParsePasswords(config.SecretSource, []byte(strings.Join(lines, "\n")))
	if err != nil {
		return nil, api.Invalid(err.Error())
	}
	wanted, err := peer.SecretsOf(passwords)
	if err != nil {
		return nil, api.Invalid(err.Error())
	}
	if len(wanted) == 0 {
		return nil, errBlank
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.list) == 0 {
		return []string{"the network"}, s.learn(ctx, wanted[0])
	}
	next, more := peer.AddSpellings(slices.Clone(wanted), realSecrets(s.list)), []store.Save(nil)
	waiting = s.strangers(wanted)
	switch {
	case !dataplane.Sealed(s.list): // the network is getting its first password
		next, waiting = peer.WithNone(next), []string{"the network"}
	case only && len(waiting) == 0:
		next, more = wanted, s.learntAlone()
		s.guests = nil // or they would be sent the new passwords
	}
	if slices.Equal(peer.IDsOf(next), peer.IDsOf(s.list)) {
		return waiting, nil
	}
	s.log.Info("the accepted passwords have changed", "now", len(next), "before", len(s.list))
	return waiting, s.change(ctx, next, more...)
}

// resumeSecrets returns the given passwords and those of the last run, and the change of keyLearnt. Unless the network was sealed, it gets
// its first password, which is then sent to the hosts that lack it.
func resumeSecrets(given, before []peer.Secret, sealed bool) ([]peer.Secret, store.Save) {
	list, mark := peer.AddSpellings(slices.Clone(given), realSecrets(before)), store.Save{Key: keyLearnt}
	if len(list) > 0 && !sealed {
		list, mark.Value = peer.WithNone(list), []byte(learntByAll)
	}
	return list, mark
}
