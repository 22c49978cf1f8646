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

// edge is an established link. In a graph both ends confirm it, and its weight is positive and the same in both directions.
type edge struct {
	to     int // index in graph.names
	weight time.Duration
}

// graph is the part of the topology that carries data. Peers are numbered in
// the order of their names, so that comparing numbers compares names.
type graph struct {
	names []Name
	index map[Name]int
	edges [][]edge // by peer, sorted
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
	reported := make([][]edge, len(peers), RoundCapacity(len(peers)))
	all := make([]edge, 0, RoundCapacity(links))
	for i, p := range peers {
		all = g.reportedBy(all, i, p)
		reported[i], all = all, all[len(all):]
	}
	room := make([]edge, 0, RoundCapacity(links))
	for i := range reported {
		for _, h := range reported[i] {
			if back, ok := slices.BinarySearchFunc(reported[h.to], edge{to: i}, byEnd); ok {
				room = append(room, edge{h.to, (h.weight+reported[h.to][back].weight)/2 + hopCost})
			}
		}
		g.edges[i], room = room, room[len(room):]
	}
	return g
}

// reportedBy appends the links that peer i reports as established to the empty slice out, sorted and without duplicates.
func (g *graph) reportedBy(out []edge, i int, p *PeerView) []edge {
	for l := range p.Connections.All() {
		if to, ok := g.index[l.Peer]; ok && l.Established && to != i {
			rtt := l.RTT
			if l.Stream {
				rtt += streamCost
			}
			out = append(out, edge{to, rtt})
		}
	}
	if !slices.IsSortedFunc(out, byEnd) {
		slices.SortStableFunc(out, byEnd)
	}
	return slices.CompactFunc(out, func(a, b edge) bool { return a.to == b.to })
}

func byEnd(a, b edge) int { return cmp.Compare(a.to, b.to) }

// tree is a shortest-path tree: each reached peer's parent and distance. The
// source is its own parent; peers not reached have parent -1.
type tree struct {
	parent []int
	dist   []time.Duration
	depth  []int // number of links from the source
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
	n, room := len(g.names), RoundCapacity(len(g.names))
	t := tree{parent: make([]int, n, room), dist: make([]time.Duration, n, room), depth: make([]int, n, room), order: make([]int, 0, room)}
	for i := range t.parent {
		t.parent[i] = -1
	}
	t.parent[source] = source
	done := make([]bool, n, room)
	queue := append(make(hops, 0, room), hop{at: source})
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
	for _, i := range t.order[1:] {
		t.depth[i] = t.depth[t.parent[i]] + 1
	}
	return t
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
	first := make([]int, len(g.names), RoundCapacity(len(g.names))) // the first hop of each shortest path
	links := make(map[Name]edge, len(g.edges[at]))
	for _, e := range g.edges[at] {
		links[g.names[e.to]] = e
	}
	trees := make(map[int]tree) // of old next hops, computed on demand
	out := make(map[Name]Route, len(own.order))
	out[self] = Route{}
	for _, i := range own.order[1:] {
		first[i] = first[own.parent[i]]
		if own.parent[i] == at {
			first[i] = i
		}
		via, depth, dist := first[i], own.depth[i], own.dist[i]
		if was, linked := links[old[g.names[i]].Via]; linked && was.to != via {
			t, ok := trees[was.to]
			if !ok {
				t = g.shortest(was.to)
				trees[was.to] = t
			}
			nearer := t.parent[i] >= 0 && t.dist[i] < dist
			if kept := was.weight + t.dist[i]; nearer && kept-dist <= max(routeSlack, kept/routeSlackPer) {
				via, depth, dist = was.to, t.depth[i]+1, kept
			}
		}
		out[g.names[i]] = Route{Via: g.names[via], Hops: depth, RTT: dist - time.Duration(depth)*hopCost}
	}
	return out
}

// broadcast returns the peers to which self forwards a broadcast from source. ok is false if the broadcast cannot reach self.
func (g *graph) broadcast(self, source Name) (to []Name, ok bool) {
	at, here := g.index[self]
	from, known := g.index[source]
	if !here || !known {
		return nil, self == source
	}
	t := g.shortest(from)
	for i, p := range t.parent {
		if p == at && i != at {
			to = append(to, g.names[i])
		}
	}
	return to, t.parent[at] >= 0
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
