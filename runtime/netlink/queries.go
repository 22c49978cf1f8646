package netlink

import (
	"context"
	"errors"
	"os"
	"slices"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/queries"
)

// Intercept returns the files of queries.Open for a namespace, or with streams set those of queries.Listen. It needs no interface there.
func (h *Host) Intercept(_ context.Context, a runtime.Attachment, streams bool) ([]*os.File, error) {
	s, err := h.enter(a.Target)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	return s.intercept(streams)
}

// InterceptInside is like Intercept for the namespace at path.
func InterceptInside(path string, streams bool) ([]*os.File, error) {
	s, err := openNamespace(path)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	return s.intercept(streams)
}

func (s *namespace) intercept(streams bool) ([]*os.File, error) {
	if streams {
		return queries.Listen(s.NS)
	}
	return queries.Open(s.NS)
}

// A program cannot send a query to a server without a route. This rule gives such queries one, which ends in the namespace:
//
//	ip rule  priority 53053 dport 53 lookup 0x5765646e
//	ip route local default dev lo src 127.0.0.1 table 0x5765646e
const (
	queryPriority = 53053 // after the main table
	queryTable    = 0x5765646e
)

// routesQueries reports whether the namespace has the rule.
func (s *namespace) routesQueries() (bool, error) {
	rules, err := s.RuleList(vnl.FAMILY_V4)
	return slices.ContainsFunc(rules, func(r vnl.Rule) bool { return r.Table == queryTable }), err
}

// routeQueries adds or removes the rule and its route.
func (s *namespace) routeQueries(on bool) error {
	lo, err := s.LinkByName("lo")
	if err != nil {
		return err
	}
	route := &vnl.Route{
		LinkIndex: lo.Attrs().Index, Dst: netns.Everything(false), Src: []byte{127, 0, 0, 1}, Type: unix.RTN_LOCAL, Scope: vnl.SCOPE_HOST, Table: queryTable,
	}
	rule := vnl.NewRule()
	rule.Family, rule.Priority, rule.Dport, rule.Table = vnl.FAMILY_V4, queryPriority, vnl.NewRulePortRange(53, 53), queryTable
	if !on {
		return errors.Join(s.RuleDel(rule), s.RouteDel(route))
	}
	if err := errors.Join(s.LinkSetUp(lo), s.RouteReplace(route)); err != nil {
		return err
	}
	return s.RuleAdd(rule)
}
