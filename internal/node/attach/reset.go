package attach

import (
	"cmp"
	"context"
	"encoding/json"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"weave.example/weave/internal/node/inventory"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/fileutil"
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
func (l *Withdrawals) NoteReset(ctx context.Context) {
	list := l.matching(l.lasts)
	for _, p := range l.Ports.All() {
		list = append(list, l.withdrawalOf(ctx, p, resetReason))
	}
	if err := writeResetNote(l.Cfg.Paths.Run, list); err != nil {
		l.Log.Warn("cannot record which containers the reset cuts off; the next daemon may not report them", "err", err)
	}
}

// NoteOfflineReset is NoteReset for a daemon that is not running. It does nothing without a readable state file.
func NoteOfflineReset(stateFile, runDir string) {
	st, err := store.Snapshot(stateFile)
	if err != nil {
		return
	}
	defer st.Close()
	l := &Withdrawals{Store: st, Records: inventory.OpenRecords(st)}
	l.load()
	list := l.matching(func(*withdrawal) bool { return true })
	for _, p := range ports.SavedPorts(st, ports.BootID()) {
		w := &withdrawal{Boot: ports.BootID(), Port: p, Network: p.Endpoint.Reply.Network, Reason: resetReason, Record: inventory.Record{Name: p.Target.Text}}
		if r, recorded := l.Records.Get(p.OwnerID()); recorded {
			w.Record = r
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
func (l *Withdrawals) readResetNote() {
	path := filepath.Join(l.Cfg.Paths.Run, resetNote)
	var list []*withdrawal
	if text, err := os.ReadFile(path); err != nil || json.Unmarshal(text, &list) != nil {
		return
	}
	list = slices.DeleteFunc(list, func(w *withdrawal) bool {
		return w == nil || w.Boot != ports.BootID() || !l.lasts(w) || l.Ports.OwnerIn(w.Port.Target) != ""
	})
	if _, read := l.Store.Get(keyNoteRead); read || len(list) == 0 {
		_ = os.Remove(path) // the next start tries again
		return
	}
	for _, w := range list {
		w.Reset = true
		l.byKey.Store(w.key(), w)
		l.Store.KeepJSON(w.key(), w)
		if r := w.Record; r.Engine != "" && len(r.Places) > 0 && !r.Places.Chosen() {
			l.Records.Put(w.Port.OwnerID(), r)
			l.Records.ForgetAddresses(w.Port.OwnerID(), func(netip.Prefix) bool { return true })
		}
	}
	l.Store.KeepJSON(keyNoteRead, true)
}
