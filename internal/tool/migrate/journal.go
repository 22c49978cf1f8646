package migrate

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"weave.example/weave/internal/util/fileutil"
)

// A phase says which daemon serves the host's containers.
type phase string

const (
	untouched phase = ""
	bridging  phase = "gateway"   // Weave Net serves them, and weave runs beside it
	moving    phase = "moving"    // Weave Net may have ended
	moved     phase = "moved"     // weave serves them
	returning phase = "returning" // weave may have ended
	returned  phase = "returned"  // Weave Net serves them again
)

// A journal is the saved state of a migration. It holds no password.
type journal struct {
	path string

	Phase    phase
	Snapshot snapshot
	Router   router
	Restart  string   // the restart policy that Weave Net's container had
	Peers    []string // addresses of a few other hosts
	Gateway  hostAt   // through which this host reaches Weave Net; zero without a gateway
	Imported bool     // weave's state has superseded the snapshot
	Crashes  bool     `json:",omitempty"` // the router could not run, for an unknown reason
	Failures []string // what could not be imported
}

// readJournal returns the journal of a state directory. A missing file gives the phase untouched.
func readJournal(stateDir string) (*journal, error) {
	j := &journal{path: filepath.Join(stateDir, "migration.json")}
	text, err := os.ReadFile(j.path)
	if errors.Is(err, fs.ErrNotExist) {
		return j, nil
	}
	if err == nil {
		err = json.Unmarshal(text, j)
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the state of the migration (%v): restore %s, or remove it to stay with the daemon that ran last", err, j.path)
	}
	return j, nil
}

// enter saves the journal with a new phase. A power failure leaves the old or the new journal.
func (j *journal) enter(p phase) error {
	j.Phase = p
	if err := fileutil.Replace(j.path, fileutil.IndentedJSON(j), 0o600); err != nil {
		return fmt.Errorf("cannot save the state of the migration: %w", err)
	}
	return fileutil.Sync(filepath.Dir(j.path))
}
