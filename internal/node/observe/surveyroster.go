package observe

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/peer"
)

// announcedTimeout bounds the wait for SurveyConfig.Announced.
const announcedTimeout = time.Second

// roster holds what is known of the reachable hosts and of the absent ones.
type roster struct {
	mu    sync.Mutex
	hosts map[peer.Name]*entry
}

// entry is one host in the roster.
type entry struct {
	nickname  string
	addresses []string // at which it is dialled
	absent    bool

	// These fields describe an absence.
	since      time.Time
	containers []api.Interface
	member     bool // it has been one of SurveyConfig.Members, so it is listed only until it is removed from them
}

// Run notes the loss of hosts until ctx ends.
func (s *Survey) Run(ctx context.Context) error {
	changed, stop := s.views.subscribe()
	defer stop()
	for ctx.Err() == nil {
		s.review(ctx)
		select {
		case <-changed:
			pause(ctx, settle, changed)
		case <-ctx.Done():
		}
	}
	return nil
}

// review updates the roster. It returns the present view and the absent hosts: members that the view lacks, and other hosts that have
// vanished without shutting down.
func (s *Survey) review(ctx context.Context) (*peer.View, map[peer.Name]api.Host) {
	ctx = context.WithoutCancel(ctx) // the roster outlasts the caller
	r := &s.roster
	r.mu.Lock()
	defer r.mu.Unlock()
	v, members := s.View(), s.Members()
	for _, p := range v.Peers {
		if !p.Visitor() {
			r.hosts[p.Name] = &entry{nickname: p.Nickname, addresses: p.Addresses}
		}
	}
	for name, nickname := range members {
		if r.hosts[name] == nil { // lost before this daemon started
			r.hosts[name] = &entry{nickname: nickname, absent: true, containers: s.announced(ctx, name)}
		}
	}
	absent := map[peer.Name]api.Host{}
	for name, e := range r.hosts {
		if v.Peer(name) != nil {
			continue
		}
		switch _, member := members[name]; {
		case member:
			e.member = true
		case e.member || v.Lost[name] == "" || slices.Contains(v.Gone, name):
			delete(r.hosts, name)
			continue
		}
		if !e.absent {
			e.absent, e.since, e.containers = true, time.Now(), s.announced(ctx, name)
		}
		h := api.Host{Name: name.String(), NickName: e.nickname, Down: true, Since: e.since, LastContainers: e.containers}
		h.Silent = fmt.Sprintf("%s is not reachable; start it, or if it is gone for good, run 'weave remove %s'", h.Label(), api.HostWord(h.Name, h.NickName))
		switch {
		case v.Rejects(name):
			h.Silent = h.Label() + " is not reachable with this host's password; the one that has missed a rotation needs 'weave join'"
		case v.Self.Ephemeral > 0: // it cannot take over addresses, and may be the one that is cut off
			h.Silent = h.Label() + " is not reachable from this ephemeral host; see 'weave status' on a lasting one"
		case slices.ContainsFunc(v.Peers, func(p *peer.PeerView) bool { return p.Nickname == e.nickname }):
			h.Silent = fmt.Sprintf("%s is not reachable, and another host has its name; if that has replaced it, run 'weave remove %s'", h.Label(), name)
		}
		absent[name] = h
	}
	return v, absent
}

func (s *Survey) announced(ctx context.Context, name peer.Name) []api.Interface {
	ctx, cancel := context.WithTimeout(ctx, announcedTimeout)
	defer cancel()
	return s.Announced(ctx, name)
}

// attribute joins the links that a host reports by address alone with its link to the host that has the address.
func (r *roster) attribute(reporter peer.Name, links []api.Link) []api.Link {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i := range links {
		l := &links[i]
		if l.Peer != "" {
			continue
		}
		var holders []peer.Name // many hosts have an address such as 172.17.0.1
		for name, e := range r.hosts {
			if slices.Contains(e.addresses, l.Address) {
				holders = append(holders, name)
			}
		}
		if len(holders) == 1 && holders[0] != reporter {
			l.Peer, l.NickName = holders[0].String(), r.hosts[holders[0]].nickname
		}
	}
	return api.JoinLinks(links)
}
