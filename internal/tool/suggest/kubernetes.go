package suggest

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
)

// systemNamespace gets no policies. Its pods serve the whole cluster, also the workloads that were idle or come later.
const systemNamespace = "kube-system"

const portDNS = 53

// NetworkPolicies returns, in YAML below some comments, a NetworkPolicy for each workload that has flows, and warnings about what these
// leave out or allow besides. The text is empty if there is no such workload.
func NetworkPolicies(flows []api.SeenFlow, known []api.KnownEnd, cluster api.Cluster, comments []string) (text string, warnings []string) {
	d := draft{Cluster: cluster, pods: map[string]*api.Workload{}, policies: map[*api.Workload]*podPolicy{}, warnings: map[string]bool{}}
	for i, w := range d.Workloads {
		for _, name := range w.Pods {
			d.pods[name+"."+w.Namespace] = &d.Workloads[i]
		}
	}
	for _, k := range known {
		if k.Kind == api.EndHost && k.Address.IsGlobalUnicast() {
			d.nodes = append(d.nodes, k.Address)
		}
	}
	for _, f := range flows {
		d.add(f)
	}
	var b strings.Builder
	var idle []string
	for i, w := range d.Workloads {
		if p := d.policies[&d.Workloads[i]]; p != nil {
			if p.write(&b, w); len(w.Alike) > 0 {
				d.warn("the rules for %s also apply to %s, which has the same labels", w, api.Some(w.Alike))
			}
		} else if w.Namespace != systemNamespace {
			idle = append(idle, w.String())
		}
	}
	if warnings = slices.Sorted(maps.Keys(d.warnings)); b.Len() == 0 {
		return "", warnings
	}
	if idle != nil {
		comments = append(slices.Clip(comments), "These get no policy, and cannot reach those that do: "+api.Some(idle)+".")
	}
	for _, w := range warnings {
		comments = append(slices.Clip(comments), "Warning: "+w)
	}
	return commented(comments) + b.String(), warnings
}

// draft collects the policies of a cluster.
type draft struct {
	api.Cluster
	pods     map[string]*api.Workload // by api.FlowEnd.Name
	nodes    []netip.Addr
	policies map[*api.Workload]*podPolicy
	warnings map[string]bool
}

func (d *draft) warn(format string, args ...any) { d.warnings[fmt.Sprintf(format, args...)] = true }

// add allows a flow at both ends.
func (d *draft) add(f api.SeenFlow) {
	from, to := d.workload(f.From), d.workload(f.To)
	restricted := func(w *api.Workload) bool { return w != nil && w.Namespace != systemNamespace }
	if !restricted(from) && !restricted(to) {
		return
	}
	published := d.publisher(f)
	ownNode := (f.From.Kind == api.EndHost || f.To.Kind == api.EndHost) && f.From.Peer == f.To.Peer
	if ownNode && published == nil { // always allowed, as for the kubelet's probes
		return
	}
	if why := d.obstacle(f); why != "" {
		d.warn("%s -> %s %s is left out, because %s", f.From.Service, f.To.Service, f.Service(), why)
		return
	}
	if restricted(from) {
		if p := d.policy(from); to == nil || restricted(to) || f.Port != portDNS { // every policy has that rule
			p.egress.add(d.peers(f.To, from, d.siblings(f)), f.Proto, f.Port)
		}
	}
	if restricted(to) {
		clients := d.peers(f.From, to, nil)
		if published != nil { // they appear as themselves or as a node, depending on where the pod runs
			clients = peers{}
			d.warn("%s of %s is open to all, because the Service %s publishes it", f.Service(), to, published)
		}
		d.policy(to).ingress.add(clients, f.Proto, f.Port)
	}
}

// workload returns the workload of an end, or nil.
func (d *draft) workload(e api.FlowEnd) *api.Workload {
	if e.Kind != api.EndContainer {
		return nil
	}
	return d.pods[e.Name]
}

// obstacle returns why a flow gets no rule, or "".
func (d *draft) obstacle(f api.SeenFlow) string {
	switch {
	case f.Verdict == api.FlowDenied:
		return "a policy in force denies it"
	case f.Port == 0 || !slices.Contains(portProtocols, f.Proto):
		return "a NetworkPolicy names only ports of TCP, UDP and SCTP"
	case slices.ContainsFunc(d.Services, func(s api.ClusterService) bool { return slices.Contains(s.Addresses, f.To.Address) }):
		return "it is not known to have reached an endpoint of that Service"
	}
	for _, e := range []api.FlowEnd{f.From, f.To} {
		vacant := e.Kind == api.EndAddress && slices.ContainsFunc(d.Subnets, func(p netip.Prefix) bool { return p.Contains(e.Address) })
		switch w := d.workload(e); {
		case vacant, w == nil && e.Kind == api.EndContainer:
			return e.String() + " is no known pod, and the next one at its address would get its rights"
		case w != nil && w.Selector == "":
			return w.String() + " has no lasting label; give its pods one"
		}
	}
	return ""
}

// serves reports whether one of a backend's ports is that of a flow.
func serves(b api.Backend, f api.SeenFlow) bool {
	for port, target := range b.Ports {
		if target == f.Port && strings.HasPrefix(port, f.Proto+"/") {
			return true
		}
	}
	return false
}

// publisher returns the Service by which a flow may have entered the cluster, or nil.
func (d *draft) publisher(f api.SeenFlow) *api.ClusterService {
	to := d.workload(f.To)
	if to == nil || f.From.Kind != api.EndHost && f.From.Kind != api.EndAddress {
		return nil
	}
	for i, s := range d.Services {
		if s.Published && slices.ContainsFunc(s.Backends, func(b api.Backend) bool { return d.pods[b.Pod+"."+s.Namespace] == to && serves(b, f) }) {
			return &d.Services[i]
		}
	}
	return nil
}

// siblings returns the addresses that share a Service with a flow's destination and are no pods, such as those of all API servers.
func (d *draft) siblings(f api.SeenFlow) (list []netip.Addr) {
	for _, s := range d.Services {
		if slices.ContainsFunc(s.Backends, func(b api.Backend) bool { return b.Address == f.To.Address && serves(b, f) }) {
			for _, b := range s.Backends {
				if b.Pod == "" {
					list = append(list, b.Address)
				}
			}
		}
	}
	return list
}

// peers is the other side of a rule. The zero value stands for all.
type peers struct {
	title string
	items string // of a list in YAML
}

const namespaceSelector = `namespaceSelector: {"matchLabels":{"kubernetes.io/metadata.name":%q}}`

// peers returns an end as the policy of a workload names it. An end that is no pod comes with more addresses.
func (d *draft) peers(e api.FlowEnd, of *api.Workload, more []netip.Addr) peers {
	if w := d.workload(e); w != nil {
		p := peers{w.String(), "- podSelector: " + w.Selector + "\n"}
		if w.Namespace != of.Namespace {
			p.items += fmt.Sprintf("  "+namespaceSelector+"\n", w.Namespace)
		}
		return p
	}
	p := peers{title: "outside the pods' network"}
	if e.Kind == api.EndHost { // after a rollout, other nodes are the remote ones
		p.title, more = "the nodes; add later ones", d.nodes
	}
	all := append([]netip.Addr{e.Address.WithZone("")}, more...)
	slices.SortFunc(all, netip.Addr.Compare)
	for _, a := range slices.Compact(all) {
		p.items += fmt.Sprintf("- ipBlock: {cidr: %q}\n", netip.PrefixFrom(a, a.BitLen()))
	}
	return p
}

// podPolicy holds the rules of one workload.
type podPolicy struct{ ingress, egress podRules }

// policy returns the policy of a workload. It allows DNS from the start, because a pod may look names up only when it starts.
func (d *draft) policy(w *api.Workload) *podPolicy {
	if d.policies[w] == nil {
		d.policies[w] = &podPolicy{podRules{}, podRules{}}
		d.policies[w].egress.add(peers{"DNS", fmt.Sprintf("- "+namespaceSelector+"\n", systemNamespace)}, "udp", portDNS)
	}
	return d.policies[w]
}

func (p *podPolicy) write(b *strings.Builder, w api.Workload) {
	fmt.Fprintf(b, `---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: weave-%s-%s
  namespace: %q
spec:
  podSelector: %s
  policyTypes: [Ingress, Egress]
`, strings.ToLower(w.Kind), w.Name, w.Namespace, w.Selector)
	p.ingress.write(b, "ingress", "from")
	p.egress.write(b, "egress", "to")
}

// podRules holds the ports of each rule in one direction, in YAML.
type podRules map[peers][]string

func (r podRules) add(p peers, proto string, port uint16) {
	r[p] = append(r[p], fmt.Sprintf("{protocol: %s, port: %d}", strings.ToUpper(proto), port))
	if proto == "udp" && port == portDNS { // a long answer comes by TCP
		r.add(p, "tcp", port)
	}
}

func (r podRules) write(b *strings.Builder, direction, side string) {
	if len(r) > 0 {
		fmt.Fprintf(b, "  %s:\n", direction)
	}
	for _, p := range slices.SortedFunc(maps.Keys(r), func(a, b peers) int { return strings.Compare(a.title+a.items, b.title+b.items) }) {
		slices.Sort(r[p])
		fmt.Fprintf(b, "    - ports: [%s]\n", strings.Join(slices.Compact(r[p]), ", "))
		if p.items != "" {
			fmt.Fprintf(b, "      %s: %s", side, commented([]string{p.title}))
		}
		for line := range strings.Lines(p.items) {
			b.WriteString("        " + line)
		}
	}
}
