package workloads

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime/kubernetes"
)

// maxDeleted is the number of deleted pods that are remembered.
const maxDeleted = 4096

// Inventory holds the pods, Services and EndpointSlices of a cluster.
type Inventory struct {
	pods      Pods
	deleted   []*pod // the latest last
	services  map[kubernetes.Key]*kubernetes.Service
	endpoints map[kubernetes.Key]*kubernetes.EndpointSlice
}

// Pods holds the pods at one time.
type Pods map[kubernetes.Key]*pod

// A pod is immutable.
type pod struct {
	key     kubernetes.Key
	owner   Owner
	labels  map[string]string
	deleted bool
}

// New returns an empty Inventory.
func New() *Inventory {
	return &Inventory{
		pods: Pods{}, services: map[kubernetes.Key]*kubernetes.Service{}, endpoints: map[kubernetes.Key]*kubernetes.EndpointSlice{},
	}
}

// UpdatePods applies changes of pods. It ignores those in their node's network.
func (v *Inventory) UpdatePods(put []*kubernetes.Pod, gone []kubernetes.Key) {
	for _, p := range put {
		if delete(v.pods, p.Key()); !p.Spec.HostNetwork {
			v.pods[p.Key()] = &pod{key: p.Key(), owner: ownerOf(p), labels: p.Labels}
		}
	}
	for _, k := range gone {
		if p := v.pods[k]; p != nil {
			v.pods[k] = &pod{key: k, owner: p.owner, labels: p.labels, deleted: true}
			v.deleted = append(v.deleted, v.pods[k])
		}
	}
	for ; len(v.deleted) > maxDeleted; v.deleted = v.deleted[1:] {
		if p := v.deleted[0]; v.pods[p.key] == p { // a StatefulSet reuses names
			delete(v.pods, p.key)
		}
	}
}

// Pods returns the present pods, which later updates leave as they are.
func (v *Inventory) Pods() Pods { return maps.Clone(v.pods) }

// UpdateServices applies changes of Services.
func (v *Inventory) UpdateServices(put []*kubernetes.Service, gone []kubernetes.Key) {
	update(v.services, put, gone)
}

// UpdateEndpoints applies changes of EndpointSlices.
func (v *Inventory) UpdateEndpoints(put []*kubernetes.EndpointSlice, gone []kubernetes.Key) {
	update(v.endpoints, put, gone)
}

func update[T kubernetes.Object](all map[kubernetes.Key]T, put []T, gone []kubernetes.Key) {
	for _, o := range put {
		o.Metadata().Annotations = nil // kubectl keeps a copy of the object there
		all[o.Metadata().Key()] = o
	}
	for _, k := range gone {
		delete(all, k)
	}
}

// Services returns all Services, sorted by namespace and name.
func (v *Inventory) Services() (list []api.ClusterService) {
	backends := map[kubernetes.Key][]api.Backend{}
	for _, slice := range v.endpoints {
		k := kubernetes.Key{Namespace: slice.Namespace, Name: slice.Labels[kubernetes.LabelServiceName]}
		if s := v.services[k]; s != nil {
			backends[k] = append(backends[k], v.backends(s, slice)...)
		}
	}
	for _, k := range slices.SortedFunc(maps.Keys(v.services), kubernetes.Key.Compare) {
		spec := v.services[k].Spec
		s := api.ClusterService{
			Namespace: k.Namespace, Name: k.Name, Addresses: addresses(spec.ClusterIPs), Backends: backends[k], ExternalName: spec.ExternalName,
			Published: spec.Type == "NodePort" || spec.Type == "LoadBalancer" || len(spec.ExternalIPs) > 0, NodeLocal: spec.InternalTrafficPolicy == "Local",
		}
		for _, p := range spec.Ports {
			s.Ports = append(s.Ports, portText(p))
		}
		slices.SortFunc(s.Backends, func(a, b api.Backend) int { return a.Address.Compare(b.Address) })
		list = append(list, s)
	}
	return list
}

func (v *Inventory) backends(s *kubernetes.Service, slice *kubernetes.EndpointSlice) (list []api.Backend) {
	ports := map[string]uint16{}
	for _, p := range s.Spec.Ports {
		for _, target := range slice.Ports {
			if target.Name == p.Name {
				ports[portText(p)] = target.Port
			}
		}
	}
	for _, e := range slice.Endpoints {
		b := api.Backend{Ports: ports, Ready: e.Conditions.Ready == nil || *e.Conditions.Ready, Hostname: e.Hostname, Node: e.NodeName}
		if v.pods[kubernetes.Key{Namespace: s.Namespace, Name: e.TargetRef.Name}] != nil {
			b.Pod = e.TargetRef.Name
		}
		if all := addresses(e.Addresses); len(all) > 0 { // kube-proxy uses only the first
			b.Address = all[0]
			list = append(list, b)
		}
	}
	return list
}

func portText(p kubernetes.ServicePort) string {
	return fmt.Sprintf("%s/%d", strings.ToLower(cmp.Or(p.Protocol, "TCP")), p.Port)
}

// addresses returns those of some texts that are addresses.
func addresses(texts []string) (list []netip.Addr) {
	for _, text := range texts {
		if a, err := netip.ParseAddr(text); err == nil {
			list = append(list, a.Unmap())
		}
	}
	return list
}
