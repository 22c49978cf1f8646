package netpolicy

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strconv"

	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/stack/filter"
)

// Direction is the direction of traffic, as seen from a pod.
type Direction int

// Directions.
const (
	Ingress Direction = iota
	Egress
)

func (d Direction) String() string { return [...]string{"ingress", "egress"}[d] }

// Directions lists both directions.
var Directions = []Direction{Ingress, Egress}

// Input holds changes of the cluster. The core takes ownership of the objects.
type Input struct {
	Pods       []*kubernetes.Pod
	Namespaces []*kubernetes.Namespace
	Policies   []*kubernetes.NetworkPolicy

	GonePods, GoneNamespaces, GonePolicies []kubernetes.Key

	// Attached holds addresses just assigned to pods of this node, which the cluster learns only later. They stay valid until the pod is
	// deleted.
	Attached map[kubernetes.Key][]netip.Addr
}

// Effects holds the effect for each direction.
type Effects [2]Effect

// Effect is either a new document with new members (Anew) or a list of changes to the members.
type Effect struct {
	Anew    bool
	Changes []filter.Change
}

// Side is the policy of one direction. Document and Members are nil while no policy selects a pod of this node.
type Side struct {
	Document *filter.Document
	Members  *filter.Members
	Selected int                // index of the operand for the local pods that policies select
	Reasons  [][]kubernetes.Key // per rule, the policies that it stems from; for the final deny rule, all that select local pods

	content string // equal for equal documents
}

// Core is one node's view of the cluster. It is not safe for concurrent use.
type Core struct {
	node       string
	namespaces map[string]map[string]string // labels by name
	pods       map[kubernetes.Key]*pod
	byNS       map[string]map[kubernetes.Key]*pod
	policies   map[string]map[string]*kubernetes.NetworkPolicy // by namespace and name
	attached   map[kubernetes.Key][]netip.Addr
	numbers    map[string]map[uint16]int // per named port, how many pods use each number
	sides      [2]Side
}

// pod holds the properties of a pod that policies can match.
type pod struct {
	key    kubernetes.Key
	uid    string
	here   bool
	labels map[string]string
	ports  map[string]uint16 // by protocol and name, see portLabel
	addrs  []netip.Addr
	ended  bool
}

// Synthetic labels. A user's label cannot begin with a colon.
const (
	labelNamespace = ":namespace"  // the namespace's name
	labelOfSpace   = ":namespace:" // prefix of the namespace's labels
	labelNode      = ":node"
	labelPort      = ":port:"
)

// annotationMirror marks the API's mirror of a static pod. Its value is the UID by which the node knows the pod.
const annotationMirror = "kubernetes.io/config.mirror"

// New returns an empty Core for the node with this name.
func New(node string) *Core {
	return &Core{
		node: node, namespaces: map[string]map[string]string{}, pods: map[kubernetes.Key]*pod{}, byNS: map[string]map[kubernetes.Key]*pod{},
		policies: map[string]map[string]*kubernetes.NetworkPolicy{}, attached: map[kubernetes.Key][]netip.Addr{}, numbers: map[string]map[uint16]int{},
	}
}

// Side returns the current policy of a direction.
func (c *Core) Side(d Direction) Side { return c.sides[d] }

// Knows reports whether the cluster has reported a pod, and thereby its labels. An empty uid matches any pod of that name.
func (c *Core) Knows(k kubernetes.Key, uid string) bool {
	p := c.pods[k]
	return p != nil && (uid == "" || p.uid == uid)
}

// Step applies changes and returns their effects.
func (c *Core) Step(in Input) Effects {
	touched := map[kubernetes.Key]bool{}
	rules := c.putPolicies(in) // whether the rules may have changed
	for _, ns := range in.Namespaces {
		c.putNamespace(ns.Name, ns.Labels, touched)
	}
	for _, k := range in.GoneNamespaces {
		c.putNamespace(k.Name, nil, touched)
		delete(c.namespaces, k.Name)
	}
	for _, p := range in.Pods {
		rules = c.putPod(p.Key(), c.read(p)) || rules
		touched[p.Key()] = true
	}
	for _, k := range in.GonePods {
		rules = c.putPod(k, nil) || rules
		touched[k] = true
	}
	for k, addrs := range in.Attached {
		c.attached[k] = addrs
		touched[k] = true
	}
	var fx Effects
	for _, d := range Directions {
		if rules {
			if next := c.translate(d, nil); next.content != c.sides[d].content {
				c.fill(&next)
				c.sides[d], fx[d] = next, Effect{Anew: true}
				continue
			}
		}
		if m := c.sides[d].Members; m != nil {
			for k := range touched {
				fx[d].Changes = append(fx[d].Changes, c.updateMember(m, k)...)
			}
		}
	}
	return fx
}

func (c *Core) putPolicies(in Input) (changed bool) {
	for _, p := range in.Policies {
		if c.policies[p.Namespace] == nil {
			c.policies[p.Namespace] = map[string]*kubernetes.NetworkPolicy{}
		}
		c.policies[p.Namespace][p.Name] = p
	}
	for _, k := range in.GonePolicies {
		if delete(c.policies[k.Namespace], k.Name); len(c.policies[k.Namespace]) == 0 {
			delete(c.policies, k.Namespace)
		}
	}
	return len(in.Policies)+len(in.GonePolicies) > 0
}

func (c *Core) putNamespace(name string, labels map[string]string, touched map[kubernetes.Key]bool) {
	if maps.Equal(c.namespaces[name], labels) {
		return
	}
	c.namespaces[name] = labels
	for k := range c.byNS[name] {
		touched[k] = true
	}
}

// read extracts the properties of a pod. It returns nil for a pod in the host's network, which policies never select.
func (c *Core) read(p *kubernetes.Pod) *pod {
	if p.Spec.HostNetwork {
		return nil
	}
	out := &pod{key: p.Key(), uid: cmp.Or(p.Annotations[annotationMirror], p.UID), here: p.Spec.NodeName == c.node, labels: p.Labels, ports: map[string]uint16{}}
	out.ended = p.Status.Phase == "Succeeded" || p.Status.Phase == "Failed" // its addresses may have been reassigned
	ips := p.Status.PodIPs
	if len(ips) == 0 && p.Status.PodIP != "" {
		ips = []kubernetes.PodIP{{IP: p.Status.PodIP}}
	}
	for _, ip := range ips {
		if a, err := netip.ParseAddr(ip.IP); err == nil {
			out.addrs = append(out.addrs, a.Unmap())
		}
	}
	containers := p.Spec.Containers
	for _, side := range p.Spec.InitContainers {
		if side.RestartPolicy == "Always" {
			containers = append(slices.Clip(containers), side)
		}
	}
	for _, one := range containers {
		for _, port := range one.Ports {
			name := portLabel(port.Protocol, port.Name)
			if _, there := out.ports[name]; !there && port.Name != "" {
				out.ports[name] = port.ContainerPort
			}
		}
	}
	return out
}

func portLabel(protocol, name string) string {
	return labelPort + cmp.Or(protocol, "TCP") + ":" + name
}

// putPod replaces a pod; nil deletes it. It reports whether the rules may have changed, because other policies may select a local pod or a
// named port may have other numbers.
func (c *Core) putPod(k kubernetes.Key, now *pod) (rules bool) {
	was := c.pods[k]
	if now == nil || was != nil && was.uid != now.uid { // deleted, or replaced by a pod of the same name
		delete(c.attached, k)
	}
	if now == nil {
		delete(c.pods, k)
		if delete(c.byNS[k.Namespace], k); len(c.byNS[k.Namespace]) == 0 {
			delete(c.byNS, k.Namespace)
		}
	} else {
		c.pods[k] = now
		if c.byNS[k.Namespace] == nil {
			c.byNS[k.Namespace] = map[kubernetes.Key]*pod{}
		}
		c.byNS[k.Namespace][k] = now
	}
	if was != nil && now != nil && was.here == now.here && was.ended == now.ended && maps.Equal(was.labels, now.labels) && maps.Equal(was.ports, now.ports) {
		return false
	}
	rules = was != nil && was.here || now != nil && now.here
	count := func(p *pod, by int) {
		if p == nil {
			return
		}
		for name, n := range p.ports {
			if c.numbers[name] == nil {
				c.numbers[name] = map[uint16]int{}
			}
			if c.numbers[name][n] == 0 {
				rules = true
			}
			if c.numbers[name][n] += by; c.numbers[name][n] == 0 {
				delete(c.numbers[name], n)
				rules = true
			}
		}
	}
	count(now, 1)
	count(was, -1)
	return rules
}

// fill computes the members of a new document.
func (c *Core) fill(s *Side) {
	if s.Document == nil {
		return
	}
	s.Members = filter.NewMembers(s.Document)
	for k := range c.pods {
		c.updateMember(s.Members, k)
	}
}

// updateMember brings a pod's entry in m up to date.
func (c *Core) updateMember(m *filter.Members, k kubernetes.Key) []filter.Change {
	if e := c.endpoint(k); len(e.Addrs) > 0 {
		return m.Put(e)
	}
	return m.Remove(k.String())
}

// endpoint converts a pod for package filter. The result has no addresses if the pod is unknown or has ended.
func (c *Core) endpoint(k kubernetes.Key) filter.Endpoint {
	e := filter.Endpoint{ID: k.String()}
	p := c.pods[k]
	if p == nil || p.ended {
		return e
	}
	if e.Addrs = p.addrs; c.attached[k] != nil {
		e.Addrs = c.attached[k]
	}
	if len(e.Addrs) > 0 {
		e.Labels = c.labels(p)
	}
	return e
}

// labels returns a pod's own labels and the synthetic ones.
func (c *Core) labels(p *pod) map[string]string {
	space := c.namespaces[p.key.Namespace]
	out := make(map[string]string, len(p.labels)+len(space)+len(p.ports)+2)
	maps.Copy(out, p.labels)
	for key, v := range space {
		out[labelOfSpace+key] = v
	}
	for name, n := range p.ports {
		out[name] = strconv.Itoa(int(n))
	}
	out[labelNamespace] = p.key.Namespace
	if p.here {
		out[labelNode] = c.node
	}
	return out
}

// Verdict is the policies' decision on one direction of a connection.
type Verdict struct {
	Direction Direction
	Pod       kubernetes.Key // the sender or the receiver
	Allowed   bool
	Policies  []kubernetes.Key // those that allow the connection or, if it is denied, those that select the pod; empty if none selects it
}

// Explain returns the verdict of a pod's policies on a connection. The pod may be on any node.
func (c *Core) Explain(d Direction, k kubernetes.Key, from, to netip.Addr, proto uint8, port uint16) Verdict {
	v := Verdict{Direction: d, Pod: k, Allowed: true}
	p := c.pods[k]
	if p == nil || p.ended || from == to { // a pod always reaches itself
		return v
	}
	side := c.translate(d, p)
	if side.Document == nil {
		return v
	}
	m := filter.NewMembers(side.Document)
	for other := range c.pods {
		if e := c.endpoint(other); slices.Contains(e.Addrs, from) || slices.Contains(e.Addrs, to) {
			m.Put(e)
		}
	}
	verdict := m.Explain(from, to, proto, port)
	if verdict.Rule < 0 {
		return v
	}
	v.Allowed, v.Policies = verdict.Action == filter.Allow, side.Reasons[verdict.Rule]
	return v
}

// Holder returns the pod that has an address.
func (c *Core) Holder(a netip.Addr) (k kubernetes.Key, ok bool) {
	for k := range c.pods {
		if slices.Contains(c.endpoint(k).Addrs, a) {
			return k, true
		}
	}
	return k, false
}

// Addresses returns the addresses of a pod.
func (c *Core) Addresses(k kubernetes.Key) []netip.Addr { return c.endpoint(k).Addrs }

// InUse returns the addresses that the cluster lists for pods that have not ended, in no particular order.
func (c *Core) InUse() []netip.Addr {
	var out []netip.Addr
	for _, p := range c.pods {
		if !p.ended {
			out = append(out, p.addrs...)
		}
	}
	return out
}
