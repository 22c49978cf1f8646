package mesh

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/store"
	"weave.example/weave/peer"
	"weave.example/weave/peer/control"
)

// Redeem fetches the passwords with the invitation given to launch. A host that is restarted with the same invitation uses its stored
// passwords.
func (m *Memory) Redeem(ctx context.Context, st *store.Store, cfg *config.Config) error {
	if cfg.Invitation == "" {
		return nil
	}
	in, err := peer.ParseInvitation(cfg.Invitation)
	if err != nil {
		return err
	}
	psk := in.PSK()
	mark := hex.EncodeToString(psk[:8]) + "@"
	joined, _ := st.Get(keyJoined)
	_, stillLearnt := st.Get(keyLearnt)
	if at, again := strings.CutPrefix(string(joined), mark); again && stillLearnt && m.Password() {
		invitedBy(cfg, at)
		return nil
	}
	t, err := control.New(control.Config{
		Private: m.Identity.X25519Private(), Port: control.DefaultPort, Source: cfg.Host, Log: cfg.Log.With("part", "control"),
	})
	if err != nil {
		return err
	}
	at, gift, err := t.Redeem(ctx, in.Addresses, psk)
	if err != nil {
		return fmt.Errorf("cannot join the network: %w", err)
	}
	list, err := peer.UnmarshalSecrets(gift[1:])
	if err != nil || len(list) == 0 {
		return errors.Join(errors.New("cannot join the network: the host that invited this one has no password to give"), err)
	}
	m.Secrets = list
	learnt := learntByGuest
	if gift[0] == 1 {
		learnt = learntByAll
	}
	invitedBy(cfg, at)
	m.Mesh.Targets = append(m.Mesh.Targets, at) // for a launch that resumes
	return st.Update(append(secretSaves(list),
		store.Save{Key: keyRetired}, // they may be another network's; this one sends its own
		store.Save{Key: keyLearnt, Value: []byte(learnt)},
		doubts(nil).save(),
		store.Save{Key: keyJoined, Value: []byte(mark + at)},
	))
}

// invitedBy adds the inviting host to the targets.
func invitedBy(cfg *config.Config, target string) {
	if !slices.Contains(cfg.Peers, target) {
		cfg.Peers = append(slices.Clip(cfg.Peers), target)
	}
}
