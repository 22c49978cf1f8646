package expose

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"syscall"

	"weave.example/weave/internal/api"
)

// publish adds services that last until the host's last address is hidden. A port replaces an earlier published one with the same number,
// unless both name different single addresses.
func (s *Services) publish(ctx context.Context, ports []api.PortService) ([]string, error) {
	if len(ports) == 0 {
		return nil, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	list := slices.Clone(s.saved.List)
	for k := range ports {
		if err := s.place(ctx, &ports[k], ""); err != nil {
			return nil, err
		}
		p := ports[k]
		if i := slices.IndexFunc(list, func(had api.PortService) bool { return had.ServiceID == p.ServiceID }); i >= 0 {
			list[i].Targets, list[i].Network = p.Targets, p.Network
			continue
		}
		list = slices.DeleteFunc(list, func(had api.PortService) bool {
			return had.Published && had.Import == p.Import && had.Proto == p.Proto && had.Port == p.Port && (!had.Addr.IsValid() || !p.Addr.IsValid())
		})
		if err := s.checkNew(ctx, list, p.ServiceID); err != nil {
			return nil, err
		}
		list = append(list, p)
	}
	return s.change(ctx, list, ports...)
}

// withdraw removes all published ports. It is called when the host has no address left.
func (s *Services) withdraw(ctx context.Context) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	left := slices.DeleteFunc(slices.Clone(s.saved.List), func(p api.PortService) bool { return p.Published })
	if len(left) == len(s.saved.List) {
		return nil
	}
	_, err := s.change(ctx, left)
	return err
}

// migratePublished imports ports that an earlier release saved under keyExpose.
func (s *Services) migratePublished() error {
	text, _ := s.host.Store.Get(keyExpose)
	var kept struct {
		Publish []struct {
			Network string
			Import  bool
			At      netip.AddrPort
			Host    string
			Port    uint16
		}
	}
	if json.Unmarshal(text, &kept) != nil || len(kept.Publish) == 0 { // Exposure.Restore reports an unreadable record
		return nil
	}
	for _, p := range kept.Publish {
		id := api.ServiceID{Proto: p.Network, Import: p.Import, Addr: p.At.Addr(), Port: p.At.Port()}
		if p.Import && id.Addr.IsUnspecified() {
			id.Addr = netip.Addr{}
		}
		if slices.ContainsFunc(s.saved.List, func(had api.PortService) bool { return had.ServiceID == id }) {
			continue
		}
		s.saved.List = append(s.saved.List, api.PortService{
			ServiceID: id, Targets: []string{net.JoinHostPort(p.Host, strconv.Itoa(int(p.Port)))}, Published: true,
		})
	}
	return s.save()
}

// checkPortFree returns an error if a program on the host listens on the port. Forwarding in the kernel would take its connections away.
func checkPortFree(ctx context.Context, id api.ServiceID) error {
	at := id.Addr
	if !at.IsValid() {
		at = netip.IPv4Unspecified()
	}
	var config net.ListenConfig
	var l interface{ Close() error }
	var err error
	if where := netip.AddrPortFrom(at, id.Port).String(); id.Proto == "udp" {
		l, err = config.ListenPacket(ctx, "udp", where)
	} else {
		l, err = config.Listen(ctx, "tcp", where)
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		return api.Invalid(fmt.Sprintf("port %d is in use: another program of this host listens there", id.Port))
	}
	if err != nil { // for example, the host does not have the address yet
		return nil
	}
	return l.Close()
}
