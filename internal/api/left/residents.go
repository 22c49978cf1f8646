package left

import (
	"encoding/json"
	"os"
	"path/filepath"

	"weave.example/weave/runtime"
)

const (
	// residentsDir is a directory beside the socket, with one file for each running container.
	residentsDir = "residents"
	// joinersFile is a file in that directory.
	joinersFile = "joiners"
)

// A Resident is a running container in its network namespace.
type Resident struct {
	runtime.Container
	Namespace runtime.Target // by the container's first process
	Down      bool           // it has ended, and its pod is unfit without it
	Policed   bool           // a policy holds in that namespace, so a daemon must learn of a further container before it starts
}

// ResidentOf returns the Resident for a container. It leaves out the environment, which may hold secrets.
func ResidentOf(c runtime.Container, namespace runtime.Target) Resident {
	return Resident{Namespace: namespace, Container: runtime.Container{
		ID: c.ID, Name: c.Name, Engine: c.Engine, Labels: c.Labels, Infra: c.Infra, InfraID: c.InfraID, Joins: c.Joins || c.Shares(),
		Running: true, PID: c.PID, HostsPath: c.HostsPath, ResolvPath: c.ResolvPath, Dir: c.Dir,
		Image: c.Image, Exposed: c.Exposed, Started: c.Started.UTC(),
	}}
}

// Save records r in the socket's directory run.
func (r Resident) Save(run string) error { return save(run, r.ID, r) }

// SaveJoiners records the containers that enter another's namespace whenever they start.
func SaveJoiners(run string, all []runtime.Container) error { return save(run, joinersFile, all) }

// Joiners returns what SaveJoiners has recorded.
func Joiners(run string) (all []runtime.Container) {
	text, err := os.ReadFile(filepath.Join(run, residentsDir, joinersFile))
	if err != nil || json.Unmarshal(text, &all) != nil {
		return nil
	}
	return all
}

// save replaces a file in residentsDir at once.
func save(run, name string, value any) error {
	dir := filepath.Join(run, residentsDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	text, _ := json.Marshal(value) // plain data
	partial := filepath.Join(dir, name+".new")
	if err := os.WriteFile(partial, text, 0o600); err != nil {
		return err
	}
	return os.Rename(partial, filepath.Join(dir, name))
}

// Residents returns the recorded residents that are wanted. They may have ended since.
func Residents(run string, wanted func(id string) bool) (all []Resident) {
	dir := filepath.Join(run, residentsDir)
	list, _ := os.ReadDir(dir) // there may be none
	for _, entry := range list {
		if !runtime.IsEngineID(entry.Name()) || !wanted(entry.Name()) {
			continue
		}
		var r Resident
		text, err := os.ReadFile(filepath.Join(dir, entry.Name()))
		if err == nil && json.Unmarshal(text, &r) == nil && r.ID == entry.Name() {
			all = append(all, r)
		}
	}
	return all
}

// ForgetResident deletes the record of a container that has ended.
func ForgetResident(run, id string) { _ = os.Remove(filepath.Join(run, residentsDir, id)) }

// ForgetResidents deletes the records of all containers.
func ForgetResidents(run string) error { return os.RemoveAll(filepath.Join(run, residentsDir)) }
