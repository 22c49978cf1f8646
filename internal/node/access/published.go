package access

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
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
	var warnings []string
	list := slices.Clone(s.saved.List)
	for k := range ports {
		if err := s.place(ctx, &ports[k], ""); err != nil {
			return nil, err
		}
		var replaced []string
		var added bool
		if list, replaced, added = replacing(list, ports[k]); added {
			if err := s.checkNew(ctx, list, ports[k]); err != nil {
				return nil, err
			}
			list = append(list, ports[k])
		}
		warnings = append(warnings, replaced...)
	}
	more, err := s.change(ctx, list, ports...)
	if err != nil {
		return nil, err
	}
	return append(warnings, more...), nil
}

// replacing makes room for a published port in a list, which it modifies, and returns a warning for each service that it changes. A
// service with the same ID gets the port's targets. Otherwise the caller must add the port.
func replacing(list []api.PortService, p api.PortService) (_ []api.PortService, warnings []string, add bool) {
	warn := func(had api.PortService) {
		warnings = append(warnings, fmt.Sprintf("port %s to %s replaces %s", p.ServiceID, strings.Join(p.Targets, ", "), portText(had)))
	}
	if i := slices.IndexFunc(list, func(had api.PortService) bool { return had.ServiceID == p.ServiceID }); i >= 0 {
		if !slices.Equal(list[i].Targets, p.Targets) || list[i].Network != p.Network {
			warn(list[i])
		}
		list[i].Targets, list[i].Network = p.Targets, p.Network
		return list, warnings, false
	}
	list = slices.DeleteFunc(list, func(had api.PortService) bool {
		overlaps := had.Published && had.Import == p.Import && had.Proto == p.Proto && had.Port == p.Port && (!had.Addr.IsValid() || !p.Addr.IsValid())
		if overlaps {
			warn(had)
		}
		return overlaps
	})
	return list, warnings, true
}

// portText describes a service for a warning.
func portText(p api.PortService) string {
	text := fmt.Sprintf("port %s to %s", p.ServiceID, strings.Join(p.Targets, ", "))
	if p.Network != "" {
		text += " in the network " + p.Network
	}
	return text
}

// withdraw removes all published ports, and returns a warning for each. It is called when the host has no address left.
func (s *Services) withdraw(ctx context.Context) (warnings []string, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var left []api.PortService
	for _, p := range s.saved.List {
		if !p.Published {
			left = append(left, p)
			continue
		}
		warnings = append(warnings, portText(p)+" is removed with this host's last address")
	}
	if len(warnings) == 0 {
		return nil, nil
	}
	if _, err := s.change(ctx, left); err != nil {
		return nil, err
	}
	return warnings, nil
}

// checkPortFree returns an error if a program on the host listens on the port. Forwarding in the kernel would take its connections away.
func checkPortFree(ctx context.Context, id api.ServiceID) error {
	at := id.Addr
	if !at.IsValid() {
		at = netip.IPv4Unspecified()
	}
	var lc net.ListenConfig
	var l interface{ Close() error }
	var err error
	if where := netip.AddrPortFrom(at, id.Port).String(); id.Proto == "udp" {
		l, err = lc.ListenPacket(ctx, "udp", where)
	} else {
		l, err = lc.Listen(ctx, "tcp", where)
	}
	if errors.Is(err, syscall.EADDRINUSE) {
		return api.Invalid(fmt.Sprintf("port %d is in use: another program of this host listens there", id.Port))
	}
	if err != nil { // for example, the host does not have the address yet
		return nil
	}
	return l.Close()
}
