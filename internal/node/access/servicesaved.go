package access

import (
	"encoding/json"
	"errors"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/wiring"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/failure"
)

// keyServices is the state file's key for savedServices.
const keyServices = "services"

// savedServices is the state of Services. It is saved as JSON and survives a reboot.
type savedServices struct {
	List      []api.PortService
	Forwarded []wiring.HostPort `json:"Led"`        // last applied, so that a restart does not interrupt forwarding
	Loss      string            `json:",omitempty"` // why List lacks services that were saved; load reports it once
}

// load reads the record, if there is one. It reports damage, and keeps only what it could read.
func (s *Services) load() {
	text, ok := s.cfg.Store.Get(keyServices)
	if !ok {
		return
	}
	if err := json.Unmarshal(text, &s.saved); err != nil {
		s.saved = savedServices{Loss: err.Error()}
	}
	if s.saved.Loss != "" {
		failure.Note(s.cfg.Log, errors.New(s.saved.Loss), textUnreadableService)
		s.saved.Loss = ""
		s.cfg.Store.Keep(s.saved.record())
	}
}

// save writes the record.
func (s *Services) save() error { return s.cfg.Store.Update([]store.Save{s.saved.record()}) }

// record returns the change that stores the state, or deletes it if it is empty. It leaves out the forwarded ports of exports with the
// PROXY protocol. That includes those from before an export had the option, which a daemon would resume after a crash in the middle of the
// change.
func (all savedServices) record() store.Save {
	all.Forwarded = slices.DeleteFunc(slices.Clone(all.Forwarded), func(p wiring.HostPort) bool {
		return p.ProxyProtocol || slices.ContainsFunc(all.List, func(one api.PortService) bool { return one.ProxyProtocol && listensAt(one, p) })
	})
	if len(all.List)+len(all.Forwarded) == 0 {
		return store.Save{Key: keyServices}
	}
	text, _ := json.Marshal(all) // plain data
	return store.Save{Key: keyServices, Value: text}
}

// listensAt reports whether a forwarded port is one of an export's.
func listensAt(export api.PortService, p wiring.HostPort) bool {
	if export.Proto != p.Proto || export.Port != p.At.Port() {
		return false
	}
	if export.Addr.IsValid() {
		return export.Addr == p.At.Addr()
	}
	return p.At.Addr().IsUnspecified()
}
