package containers

import (
	"cmp"
	"context"
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"weave.example/weave/internal/fileutil"
	"weave.example/weave/internal/node/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/runtime/networks"
)

// A reset removes the state file, but the containers run on. It leaves their withdrawals in the run directory for the next daemon.
const (
	resetNote = "cut-off.json"
	// keyNoteRead is set in a state file that has taken the note over. The note itself stays, because a failed launch drops that state.
	keyNoteRead = "reset/read"
	resetReason = "this host was reset or left its network"
)

// NoteReset records the interfaces that a reset is about to remove.
func (cs *Containers) NoteReset(ctx context.Context) {
	list := cs.withdrawals(cs.lasts)
	for _, p := range cs.Ports.All() {
		list = append(list, cs.withdrawalOf(ctx, p, resetReason))
	}
	if err := writeResetNote(cs.Cfg.Paths.Run, list); err != nil {
		cs.Log.Warn("cannot record which containers the reset cuts off; the next daemon may not report them", "err", err)
	}
}

// NoteOfflineReset is NoteReset for a daemon that is not running. It does nothing without a readable state file.
func NoteOfflineReset(stateFile, runDir string) {
	if !fileutil.Exists(stateFile) {
		return
	}
	st, err := store.Open(stateFile)
	if err != nil {
		return
	}
	defer st.Close()
	cs := &Containers{Host: Host{Store: st}}
	cs.loadWithdrawals()
	list := cs.withdrawals(func(*withdrawal) bool { return true })
	for _, p := range ports.SavedPorts(st, BootID()) {
		w := &withdrawal{Boot: BootID(), Port: p, Network: p.Endpoint.Reply.Network, Reason: resetReason, Record: record{Name: p.Target.Text}}
		if text, recorded := st.Get(recordPrefix + p.OwnerID()); recorded {
			_ = json.Unmarshal(text, &w.Record) // the name above will do
		}
		if p.Endpoint.ID == "" || p.Endpoint.Driver == ports.Plugin { // the engine's part reports leased ports, and knows their networks' names
			w.Network = cmp.Or(w.Network, networks.List{}.NameAt(p.Segment, netip.Addr{}))
			list = append(list, w)
		}
	}
	_ = writeResetNote(runDir, list) // it must not keep the user from a reset
}

func writeResetNote(runDir string, list []*withdrawal) error {
	path := filepath.Join(runDir, resetNote)
	if len(list) == 0 {
		return fileutil.Remove(path)
	}
	text, _ := json.Marshal(list) // cannot fail with these types
	return fileutil.Replace(path, string(text), 0o600)
}

// readResetNote takes over the withdrawals of the last reset. Containers whose addresses weave chooses get their records back, so that they
// are attached again as soon as their engine lists or restarts them.
func (cs *Containers) readResetNote() {
	path := filepath.Join(cs.Cfg.Paths.Run, resetNote)
	var list []*withdrawal
	if text, err := os.ReadFile(path); err != nil || json.Unmarshal(text, &list) != nil {
		return
	}
	list = slices.DeleteFunc(list, func(w *withdrawal) bool {
		return w == nil || w.Boot != BootID() || !cs.lasts(w) || cs.Ports.OwnerIn(w.Port.Target) != ""
	})
	if _, read := cs.Store.Get(keyNoteRead); read || len(list) == 0 {
		_ = os.Remove(path) // the next start tries again
		return
	}
	for _, w := range list {
		w.Reset = true
		cs.cutOff.withdrawn.Store(w.key(), w)
		cs.Store.KeepJSON(w.key(), w)
		if r := w.Record; r.Engine != "" && len(r.Places) > 0 && !r.Places.Chosen() {
			cs.saveRecord(w.Port.OwnerID(), r)
			cs.forgetAddresses(w.Port.OwnerID(), func(netip.Prefix) bool { return true })
		}
	}
	cs.Store.KeepJSON(keyNoteRead, true)
}
