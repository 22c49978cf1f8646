package peer

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// hopCost is added to each link's round-trip time. A relay must save at least this much over a direct link, and unmeasured links are
// compared by hop count.
const hopCost = time.Millisecond

// streamCost is added for a link inside TCP, so that relays over UDP are preferred.
const streamCost = 20 * time.Millisecond

// edge is a link that both ends confirm as established.
type edge struct {
	to     int           // index in graph.names
	weight time.Duration // > 0, the same in both directions
}

// graph is the part of the topology that carries data. Peers are numbered in
// the order of their names, so that comparing numbers compares names.
type graph struct {
	names []Name
	index map[Name]int
	edges [][]edge // by peer, sorted
}

// half is a link as one end reports it.
type half struct {
	to  int
	rtt time.Duration
}

// dataGraph builds the graph of the links that both ends report as established. A link's weight is the mean of both ends' round-trip times
// plus hopCost, so all peers with the same records compute the same weights. peers must be sorted by name.
func dataGraph(peers []*PeerView) *graph {
	g := &graph{
		names: make([]Name, len(peers), RoundCapacity(len(peers))), index: make(map[Name]int, len(peers)),
		edges: make([][]edge, len(peers), RoundCapacity(len(peers))),
	}
	links := 0
	for i, p := range peers {
		g.names[i] = p.Name
		g.index[p.Name] = i
		links += p.Connections.Len()
	}
	reported := make([][]half, len(peers), RoundCapacity(len(peers)))
	all := make([]half, 0, RoundCapacity(links))
	for i, p := range peers {
		all = g.halves(all, i, p)
		reported[i], all = all, all[len(all):]
	}
	room := make([]edge, 0, RoundCapacity(links))
	for i := range reported {
		for _, h := range reported[i] {
			if back, ok := find(reported[h.to], i); ok {
				room = append(room, edge{h.to, (h.rtt+back)/2 + hopCost})
			}
		}
		g.edges[i], room = room, room[len(room):]
	}
	return g
}

// halves appends the established links of peer i to the empty slice out, sorted by their other end and without duplicates.
func (g *graph) halves(out []half, i int, p *PeerView) []half {
	for l := range p.Connections.All() {
		if to, ok := g.index[l.Peer]; ok && l.Established && to != i {
			rtt := l.RTT
			if l.Stream {
				rtt += streamCost
			}
			out = append(out, half{to, rtt})
		}
	}
	byEnd := func(a, b half) int { return cmp.Compare(a.to, b.to) }
	if !slices.IsSortedFunc(out, byEnd) {
		slices.SortStableFunc(out, byEnd)
	}
	return slices.CompactFunc(out, func(a, b half) bool { return a.to == b.to })
}

func find(reported []half, to int) (time.Duration, bool) {
	i, ok := slices.BinarySearchFunc(reported, to, func(h half, to int) int { return cmp.Compare(h.to, to) })
	if !ok {
		return 0, false
	}
	return reported[i].rtt, true
}

// tree is a shortest-path tree: each reached peer's parent and distance. The
// source is its own parent; peers not reached have parent -1.
type tree struct {
	parent []int
	dist   []time.Duration
	order  []int // peers in the order they were reached, source first
}

type hop struct {
	at   int
	dist time.Duration
}

// hops is a binary heap by distance.
type hops []hop

func (h *hops) push(x hop) {
	*h = append(*h, x)
	q := *h
	for i := len(q) - 1; i > 0 && q[i].dist < q[(i-1)/2].dist; i = (i - 1) / 2 {
		q[i], q[(i-1)/2] = q[(i-1)/2], q[i]
	}
}

func (h *hops) pop() hop {
	q := *h
	top, last := q[0], len(q)-1
	q[0] = q[last]
	q = q[:last]
	for i := 0; ; {
		least := 2*i + 1
		if least >= last {
			break
		}
		if least+1 < last && q[least+1].dist < q[least].dist {
			least++
		}
		if q[i].dist <= q[least].dist {
			break
		}
		q[i], q[least] = q[least], q[i]
		i = least
	}
	*h = q
	return top
}

// shortest runs Dijkstra's algorithm. Among equally short paths the parent with the lowest name wins, so every peer computes the same tree.
// This works because weights are positive: all possible parents of a peer are settled before it.
func (g *graph) shortest(source int) tree {
	n := len(g.names)
	t := tree{parent: make([]int, n, RoundCapacity(n)), dist: make([]time.Duration, n, RoundCapacity(n)), order: make([]int, 0, RoundCapacity(n))}
	for i := range t.parent {
		t.parent[i] = -1
	}
	t.parent[source] = source
	done := make([]bool, n, RoundCapacity(n))
	queue := append(make(hops, 0, RoundCapacity(n)), hop{at: source})
	for len(queue) > 0 {
		h := queue.pop()
		if done[h.at] {
			continue
		}
		done[h.at] = true
		t.order = append(t.order, h.at)
		for _, e := range g.edges[h.at] {
			d := h.dist + e.weight
			switch {
			case done[e.to] || (t.parent[e.to] >= 0 && d > t.dist[e.to]):
			case t.parent[e.to] >= 0 && d == t.dist[e.to]:
				t.parent[e.to] = min(t.parent[e.to], h.at)
			default:
				t.parent[e.to], t.dist[e.to] = h.at, d
				queue.push(hop{e.to, d})
			}
		}
	}
	return t
}

// children returns the peers whose parent is at, sorted.
func (g *graph) children(t tree, at int) []Name {
	var out []Name
	for i, p := range t.parent {
		if p == at && i != at {
			out = append(out, g.names[i])
		}
	}
	return out
}

// depths returns the number of links from the source to each peer.
func (t *tree) depths() []int {
	out := make([]int, len(t.parent), RoundCapacity(len(t.parent)))
	for _, i := range t.order[1:] {
		out[i] = out[t.parent[i]] + 1
	}
	return out
}

// Route describes how data reaches a peer.
type Route struct {
	Via  Name          // the next hop; zero for ourselves
	Hops int           // number of links; 1 for a neighbour
	RTT  time.Duration // sum of the links' round-trip times
}

// A route that is only slightly longer than the best one is kept, because switching reorders packets and round-trip times fluctuate.
const (
	routeSlack    = time.Millisecond
	routeSlackPer = 10 // or a tenth
)

// routesFrom computes the routes of one peer. A route keeps its next hop from old while that hop is strictly nearer to the destination and
// the route is within the slack of the best. As every hop gets strictly nearer, peers with equal records never form a loop, whatever their
// old routes were.
func (g *graph) routesFrom(self Name, old map[Name]Route) map[Name]Route {
	at, ok := g.index[self]
	if !ok {
		return map[Name]Route{self: {}}
	}
	own := g.shortest(at)
	depths := own.depths()
	first := make([]int, len(g.names), RoundCapacity(len(g.names)))
	out := make(map[Name]Route, len(own.order))
	kept := nextHopKeeper{g: g, self: at, own: own, trees: make(map[Name]keptTree)}
	out[self] = Route{}
	for _, i := range own.order[1:] {
		first[i] = first[own.parent[i]]
		if own.parent[i] == at {
			first[i] = i
		}
		r := Route{Via: g.names[first[i]], Hops: depths[i], RTT: own.dist[i] - time.Duration(depths[i])*hopCost}
		if was, ok := old[g.names[i]]; ok && was.Via != r.Via {
			if same, ok := kept.via(was.Via, i); ok {
				r = same
			}
		}
		out[g.names[i]] = r
	}
	return out
}

// nextHopKeeper decides whether an old next hop is still good enough.
type nextHopKeeper struct {
	g     *graph
	self  int
	own   tree
	trees map[Name]keptTree // of old next hops, computed on demand
}

type keptTree struct {
	tree
	depths []int
	weight time.Duration // of our link to the next hop; 0 = no link
}

func (k *nextHopKeeper) via(name Name, dest int) (Route, bool) {
	t, ok := k.trees[name]
	if !ok {
		t = k.look(name)
		k.trees[name] = t
	}
	if t.weight == 0 || t.parent[dest] < 0 {
		return Route{}, false
	}
	best, now := k.own.dist[dest], t.weight+t.dist[dest]
	if t.dist[dest] >= best || now-best > max(routeSlack, now/routeSlackPer) {
		return Route{}, false
	}
	n := t.depths[dest] + 1
	return Route{Via: name, Hops: n, RTT: now - time.Duration(n)*hopCost}, true
}

func (k *nextHopKeeper) look(name Name) keptTree {
	at, ok := k.g.index[name]
	if !ok {
		return keptTree{}
	}
	for _, e := range k.g.edges[k.self] {
		if e.to == at {
			t := keptTree{tree: k.g.shortest(at), weight: e.weight}
			t.depths = t.tree.depths()
			return t
		}
	}
	return keptTree{}
}

// broadcast returns the peers to which self forwards a broadcast from source. ok is false if the broadcast cannot reach self.
func (g *graph) broadcast(self, source Name) (to []Name, ok bool) {
	at, here := g.index[self]
	from, known := g.index[source]
	if !here || !known {
		return nil, self == source
	}
	t := g.shortest(from)
	if t.parent[at] < 0 {
		return nil, false
	}
	return g.children(t, at), true
}

// routeCache holds the routes of one View and computes them on first use.
type routeCache struct {
	self  Name
	peers []*PeerView
	old   map[Name]Route // of an earlier View

	once   sync.Once
	graph  *graph
	routes atomic.Pointer[map[Name]Route]
}

// newRouteCache returns a cache whose routes prefer the next hops of old, which may be nil.
func newRouteCache(old *routeCache, self Name, peers []*PeerView) *routeCache {
	w := &routeCache{self: self, peers: peers}
	if old == nil {
		return w
	}
	w.old = old.old
	if r := old.routes.Load(); r != nil {
		w.old = *r
	}
	return w
}

func (w *routeCache) compute() {
	w.once.Do(func() {
		w.graph = dataGraph(w.peers)
		r := w.graph.routesFrom(w.self, w.old)
		w.routes.Store(&r)
	})
}

// Routes returns the route to each peer that data can reach, including ourselves. The first call computes them, in about 2 ms for 1,000
// peers. All calls return the same map, which must not be modified.
func (v *View) Routes() map[Name]Route {
	v.routes.compute()
	return *v.routes.routes.Load()
}

// WithoutRoutes returns a copy of the View whose routes are not computed yet, for measurements.
func (v *View) WithoutRoutes() *View {
	out := *v
	out.routes = newRouteCache(v.routes, v.routes.self, v.routes.peers)
	return &out
}

// Broadcast returns the sorted neighbours to which we forward a broadcast from source, along its shortest-path tree. ok is false if the
// broadcast cannot reach us. The result is not cached.
func (v *View) Broadcast(source Name) (to []Name, ok bool) {
	v.routes.compute()
	return v.routes.graph.broadcast(v.routes.self, source)
}
