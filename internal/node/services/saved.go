package services

import (
	"encoding/json"
	"slices"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/hostnet"
	"weave.example/weave/internal/store"
	"weave.example/weave/internal/util/failure"
)

const (
	// keyServices is the state file's key for savedServices, without the exports that have the PROXY protocol.
	keyServices = "services"
	// keyProxied is the key for the list of those exports. Earlier releases do not read it. Under keyServices they would ignore the option,
	// and let clients write their own header.
	keyProxied = "proxied-services"
)

// savedServices is the state of Services. It is saved as JSON and survives a reboot.
type savedServices struct {
	List      []api.PortService
	Forwarded []hostnet.Port `json:"Led"` // last applied, so that a restart does not interrupt forwarding
}

// load reads both records. If an earlier release has given the port of a proxied export to another service, that one is newer and stays.
func (s *Services) load() error {
	s.saved = readRecord[savedServices](s.cfg, keyServices)
	dropped := false
	for _, one := range readRecord[[]api.PortService](s.cfg, keyProxied) {
		if checkClash(s.saved.List, one) != nil {
			s.cfg.Log.Warn("an earlier release has exported the port of a service with the PROXY protocol anew; it sends no header now",
				"service", one.ServiceID.String())
			dropped = true
			continue
		}
		s.saved.List = append(s.saved.List, one)
	}
	if dropped {
		return s.save()
	}
	return nil
}

// readRecord decodes the record under a key. A missing record gives the zero value. So does a damaged one, which is reported and deleted.
func readRecord[T any](cfg *Config, key string) T {
	var value, none T
	text, ok := cfg.Store.Get(key)
	if !ok {
		return none
	}
	if err := json.Unmarshal(text, &value); err != nil {
		failure.Note(cfg.Log, err, textUnreadable)
		cfg.Store.Keep(store.Save{Key: key})
		return none
	}
	return value
}

// save writes both records in one transaction.
func (s *Services) save() error {
	plain, proxied := s.saved.split()
	first, err := record(keyServices, plain, len(plain.List)+len(plain.Forwarded) == 0)
	if err != nil {
		return err
	}
	second, err := record(keyProxied, proxied, len(proxied) == 0)
	if err != nil {
		return err
	}
	return s.cfg.Store.Update([]store.Save{first, second})
}

// record returns the change that sets a key, or deletes it if the value is empty.
func record(key string, value any, empty bool) (store.Save, error) {
	if empty {
		return store.Save{Key: key}, nil
	}
	text, err := json.Marshal(value)
	return store.Save{Key: key, Value: text}, err
}

// split returns the values of keyServices and keyProxied. Neither has the forwarded ports of a proxied export. That includes those from
// before it had the option, which a daemon would resume after a crash in the middle of the change.
func (all savedServices) split() (plain savedServices, proxied []api.PortService) {
	for _, one := range all.List {
		if one.ProxyProtocol {
			proxied = append(proxied, one)
		} else {
			plain.List = append(plain.List, one)
		}
	}
	plain.Forwarded = slices.DeleteFunc(slices.Clone(all.Forwarded), func(p hostnet.Port) bool {
		return p.ProxyProtocol || slices.ContainsFunc(proxied, func(one api.PortService) bool { return listensAt(one, p) })
	})
	return plain, proxied
}

// listensAt reports whether a forwarded port is one of an export's.
func listensAt(export api.PortService, p hostnet.Port) bool {
	if export.Proto != p.Proto || export.Port != p.At.Port() {
		return false
	}
	if export.Addr.IsValid() {
		return export.Addr == p.At.Addr()
	}
	return p.At.Addr().IsUnspecified()
}
