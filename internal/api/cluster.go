package api

import (
	"net/netip"
	"slices"
)

// GetCluster returns the workloads and Services of a Kubernetes cluster, or nil outside a cluster.
var GetCluster = Op[None, *Cluster]{Route: "GET /cluster"}

// Cluster holds what network policies for a cluster's flows refer to.
type Cluster struct {
	Workloads []Workload
	Services  []ClusterService
	Subnets   []netip.Prefix // from which pods get their addresses
}

// A Workload is a Deployment, StatefulSet, DaemonSet or CronJob, another controller of pods, or a pod without one.
type Workload struct {
	Namespace, Name, Kind string
	Pods                  []string // their names, also of recently deleted ones
	Selector              string   // a label selector in JSON that outlasts a rollout; "" if its pods lack lasting labels
	Alike                 []string `json:",omitempty"` // other workloads whose pods Selector matches too
}

func (w Workload) String() string { return w.Kind + " " + w.Namespace + "/" + w.Name }

// ClusterService is a Service of Kubernetes.
type ClusterService struct {
	Namespace, Name string
	Addresses       []netip.Addr // its ClusterIPs, the primary first; none if it is headless
	Ports           []string     // such as tcp/80
	Backends        []Backend
	ExternalName    string `json:",omitempty"`
	Published       bool   `json:",omitempty"` // to clients outside the cluster
	NodeLocal       bool   `json:",omitempty"` // pods reach only the backends on their own node
}

func (s ClusterService) String() string { return s.Namespace + "/" + s.Name }

// Behind returns the backends to which a port of one of the Service's addresses leads once they are ready.
func (s ClusterService) Behind(a netip.Addr, port string) []Backend {
	return slices.DeleteFunc(slices.Clone(s.Backends), func(b Backend) bool { return b.Address.Is4() != a.Is4() || b.Ports[port] == 0 })
}

// Backend is an endpoint of a Service.
type Backend struct {
	Address        netip.Addr
	Ports          map[string]uint16 // its own port for each of the Service's
	Ready          bool
	Pod            string `json:",omitempty"` // its name, if it is a pod with an address of its own
	Hostname, Node string `json:",omitempty"`
}
