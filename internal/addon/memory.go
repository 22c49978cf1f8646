package addon

import (
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
)

// Memory is a directory in which a node caches the cluster's state, so that it can start without the API server.
type Memory struct{ Dir string }

const (
	planFile  = "plan.json"
	nodesFile = "nodes.json"
)

// savePlan saves p.
func (m Memory) savePlan(p Plan) error { return m.save(planFile, p) }

// Plan returns the last saved plan, if any.
func (m Memory) Plan() (p Plan, known bool) {
	return p, m.load(planFile, &p) == nil && p.Range.IsValid()
}

// nodes returns the names of all nodes ever seen.
func (m Memory) nodes() map[string]bool {
	seen := map[string]bool{}
	if m.load(nodesFile, &seen) != nil {
		return map[string]bool{}
	}
	return seen
}

// Remove deletes the directory.
func (m Memory) Remove() error { return os.RemoveAll(m.Dir) }

func (m Memory) load(name string, into any) error {
	text, err := os.ReadFile(filepath.Join(m.Dir, name))
	if err != nil {
		return err
	}
	return json.Unmarshal(text, into)
}

func (m Memory) save(name string, value any) error {
	text, err := json.Marshal(value)
	if err != nil {
		return err
	}
	path := filepath.Join(m.Dir, name)
	return errors.Join(os.MkdirAll(m.Dir, 0o700), os.WriteFile(path+".new", text, 0o600), os.Rename(path+".new", path))
}
