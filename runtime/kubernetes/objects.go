package kubernetes

// Key names an object among those of its kind.
type Key struct{ Namespace, Name string }

func (k Key) String() string {
	if k.Namespace == "" {
		return k.Name
	}
	return k.Namespace + "/" + k.Name
}

// Object is any of the kinds below, as a pointer.
type Object interface {
	comparable
	Metadata() *Meta
}

// Meta is what all objects have.
type Meta struct {
	Name            string            `json:"name"`
	Namespace       string            `json:"namespace,omitempty"`
	UID             string            `json:"uid,omitempty"`
	ResourceVersion string            `json:"resourceVersion,omitempty"`
	Labels          map[string]string `json:"labels,omitempty"`
	Annotations     map[string]string `json:"annotations,omitempty"`
}

// Metadata is the object's own, not a copy.
func (m *Meta) Metadata() *Meta { return m }

// Key names the object.
func (m *Meta) Key() Key { return Key{m.Namespace, m.Name} }

// Namespace is core/v1's.
type Namespace struct {
	Meta `json:"metadata"`
}

// Secret is core/v1's.
type Secret struct {
	Meta `json:"metadata"`
	Type string            `json:"type,omitempty"`
	Data map[string][]byte `json:"data,omitempty"`
}

// Node is core/v1's.
type Node struct {
	Meta   `json:"metadata"`
	Spec   NodeSpec   `json:"spec"`
	Status NodeStatus `json:"status"`
}

// NodeSpec has the ranges that the cluster gave a node for its pods.
type NodeSpec struct {
	PodCIDR  string   `json:"podCIDR,omitempty"`
	PodCIDRs []string `json:"podCIDRs,omitempty"`
}

// NodeStatus is what a node says of itself.
type NodeStatus struct {
	Addresses []NodeAddress `json:"addresses,omitempty"`
}

// NodeAddress is of a type such as InternalIP or Hostname.
type NodeAddress struct {
	Type    string `json:"type"`
	Address string `json:"address"`
}

// Pod is core/v1's.
type Pod struct {
	Meta   `json:"metadata"`
	Spec   PodSpec   `json:"spec"`
	Status PodStatus `json:"status"`
}

// PodSpec says where a pod runs and which ports have names.
type PodSpec struct {
	NodeName       string      `json:"nodeName,omitempty"`
	HostNetwork    bool        `json:"hostNetwork,omitempty"`
	Containers     []Container `json:"containers,omitempty"`
	InitContainers []Container `json:"initContainers,omitempty"`
}

// Container is one of a pod's.
type Container struct {
	Ports         []ContainerPort `json:"ports,omitempty"`
	RestartPolicy string          `json:"restartPolicy,omitempty"` // of an init container: Always makes it a sidecar
}

// ContainerPort is a port that a container says it serves.
type ContainerPort struct {
	Name          string `json:"name,omitempty"`
	ContainerPort uint16 `json:"containerPort"`
	Protocol      string `json:"protocol,omitempty"` // none: TCP
}

// PodStatus has the addresses.
type PodStatus struct {
	Phase  string  `json:"phase,omitempty"`
	PodIP  string  `json:"podIP,omitempty"`
	PodIPs []PodIP `json:"podIPs,omitempty"`
}

// PodIP is one address of a pod.
type PodIP struct {
	IP string `json:"ip"`
}
