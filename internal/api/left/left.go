// Package left leaves notes for the next daemon. They name the endpoints that containers left while no daemon ran, so that it releases their
// addresses, and the containers that run.
//
// Each note is a file of its own, so plugins, hooks and the daemon may use the package at the same time.
package left

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"weave.example/weave/internal/api"
)

// dirName is a directory beside the socket, with one file for each endpoint that was left while no daemon ran.
const dirName = "left"

// Record records that an endpoint was left, for the next daemon on the socket. It does nothing if no daemon has run since boot.
func Record(socket string, id api.EndpointID) error {
	run := filepath.Dir(socket)
	if _, err := os.Stat(run); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	dir := filepath.Join(run, dirName)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	text, _ := json.Marshal(id) // plain data
	return os.WriteFile(filepath.Join(dir, fileOf(id)), text, 0o600)
}

func fileOf(id api.EndpointID) string {
	sum := sha256.Sum256([]byte(id.Container + "/" + id.Interface))
	return hex.EncodeToString(sum[:])
}

// Forget deletes the record for an endpoint that is being created again. run is the socket's directory.
func Forget(run string, id api.EndpointID) { _ = os.Remove(filepath.Join(run, dirName, fileOf(id))) }

// Replay calls leave for each record, and deletes the record if leave succeeds.
func Replay(run string, leave func(api.EndpointID) error) error {
	dir := filepath.Join(run, dirName)
	list, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	errs := []error{err}
	for _, entry := range list {
		path := filepath.Join(dir, entry.Name())
		var id api.EndpointID
		text, err := os.ReadFile(path)
		if err == nil && json.Unmarshal(text, &id) == nil {
			err = leave(id)
		}
		if err == nil {
			err = os.Remove(path)
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}
