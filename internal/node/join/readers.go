package join

import (
	"cmp"
	"maps"
	"time"

	"weave.example/weave/dns/single"
	"weave.example/weave/peer"
	"weave.example/weave/peer/clients"
	"weave.example/weave/runtime/networks"
	"weave.example/weave/stack/policy"
)

// newReader returns the reader for a core. reach and message make its inputs.
func newReader[In any](
	step func(time.Time, In) []peer.SendMessage, tick In, reach func(map[peer.Name]uint64) In, message func(peer.Name, []byte) In, listed func(peer.Name) bool,
) reader {
	var reached map[peer.Name]uint64
	return reader{
		listed: listed,
		receive: func(now time.Time, m peer.ReceivedMessage) []peer.SendMessage {
			return step(now, message(m.From, m.Data))
		},
		reach: func(now time.Time, members map[peer.Name]uint64) []peer.SendMessage {
			if maps.Equal(members, reached) {
				return step(now, tick)
			}
			reached = members
			return step(now, reach(members))
		},
	}
}

func (l *look) readPolicy(core *policy.Core) reader {
	step := func(now time.Time, in policy.Input) []peer.SendMessage {
		fx := core.Step(now, in)
		l.policy = core.Document()
		return fx.Send
	}
	return newReader[policy.Input](step, policy.Tick{},
		func(members map[peer.Name]uint64) policy.Input { return policy.Reachable{Peers: members} },
		func(from peer.Name, data []byte) policy.Input { return policy.Message{From: from, Data: data} },
		core.Listed)
}

func (l *look) readNetworks(core *networks.Core) reader {
	step := func(now time.Time, in networks.Input) []peer.SendMessage {
		fx := core.Step(now, in)
		l.Catalogue = cmp.Or(fx.Publish, l.Catalogue)
		for _, s := range fx.Save {
			l.networks[s.ID] = s.Value
		}
		return fx.Send
	}
	reach := func(members map[peer.Name]uint64) networks.Input {
		peers := map[peer.Name]networks.Peer{}
		for n, incarnation := range members {
			peers[n] = networks.Peer{Incarnation: incarnation, Nickname: l.met[n].Nickname}
		}
		return networks.Reachable{Peers: peers}
	}
	return newReader[networks.Input](step, networks.Tick{}, reach,
		func(from peer.Name, data []byte) networks.Input { return networks.Message{From: from, Data: data} },
		core.Listed)
}

func (l *look) readClients(core *clients.Core) reader {
	step := func(now time.Time, in clients.Input) []peer.SendMessage {
		fx := core.Step(now, in)
		l.Clients = cmp.Or(fx.Publish, l.Clients)
		for _, s := range fx.Save {
			l.clients[s.Key] = s.Value
		}
		return fx.Send
	}
	return newReader[clients.Input](step, clients.Tick{},
		func(members map[peer.Name]uint64) clients.Input { return clients.Reachable{Peers: members} },
		func(from peer.Name, data []byte) clients.Input { return clients.Message{From: from, Data: data} },
		core.Listed)
}

func (l *look) readClaims(core *single.Core) reader {
	step := func(now time.Time, in single.Input) []peer.SendMessage {
		fx := core.Step(now, in)
		l.Claims = cmp.Or(fx.Publish, l.Claims)
		maps.Copy(l.claims, fx.Save)
		return fx.Send
	}
	return newReader[single.Input](step, single.Tick{},
		func(members map[peer.Name]uint64) single.Input { return single.Reachable{Peers: members} },
		func(from peer.Name, data []byte) single.Input { return single.Message{From: from, Data: data} },
		core.Listed)
}
