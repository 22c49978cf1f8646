package api

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
)

// leftDir is a directory beside the socket, with one file for each endpoint that was left while no daemon ran.
const leftDir = "left"

// LeaveLater records that an endpoint was left, for the next daemon on the socket. It does nothing if no daemon has run since boot.
func LeaveLater(socket string, id EndpointID) error {
	run := filepath.Dir(socket)
	if _, err := os.Stat(run); errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	dir := filepath.Join(run, leftDir)
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	text, _ := json.Marshal(id) // plain data
	return os.WriteFile(filepath.Join(dir, id.note()), text, 0o600)
}

func (id EndpointID) note() string {
	sum := sha256.Sum256([]byte(id.Container + "/" + id.Interface))
	return hex.EncodeToString(sum[:])
}

// Rejoined deletes the record of LeaveLater for an endpoint that is being created again. run is the socket's directory.
func Rejoined(run string, id EndpointID) { _ = os.Remove(filepath.Join(run, leftDir, id.note())) }

// LeftMeanwhile calls leave for each record of LeaveLater, and deletes the record if leave succeeds.
func LeftMeanwhile(run string, leave func(EndpointID) error) error {
	dir := filepath.Join(run, leftDir)
	list, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	errs := []error{err}
	for _, entry := range list {
		path := filepath.Join(dir, entry.Name())
		var id EndpointID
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
