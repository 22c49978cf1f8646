package kubernetes

import "cmp"

// Key identifies an object within its kind.
type Key struct{ Namespace, Name string }

func (k Key) String() string {
	if k.Namespace == "" {
		return k.Name
	}
	return k.Namespace + "/" + k.Name
}

// Compare orders keys by namespace and name.
func (k Key) Compare(o Key) int {
	return cmp.Or(cmp.Compare(k.Namespace, o.Namespace), cmp.Compare(k.Name, o.Name))
}

// Object is a pointer to a type that has metadata.
type Object interface {
	comparable
	Metadata() *Meta
}

// Meta is the metadata of an object.
type Meta struct {
	Name            string            `json:"name"`
	Namespace       string            `json:"namespace,omitempty"`
	UID             string            `json:"uid,omitempty"`
	ResourceVersion string            `json:"resourceVersion,omitempty"`
	Labels          map[string]string `json:"labels,omitempty"`
	Annotations     map[string]string `json:"annotations,omitempty"`
	OwnerReferences []Reference       `json:"ownerReferences,omitempty"`
}

// Reference names another object.
type Reference struct {
	Kind       string `json:"kind"`
	Name       string `json:"name"`
	Controller bool   `json:"controller,omitempty"`
}

// Metadata returns m itself.
func (m *Meta) Metadata() *Meta { return m }

// Key returns the object's key.
func (m *Meta) Key() Key { return Key{m.Namespace, m.Name} }

// Namespace mirrors core/v1 Namespace.
type Namespace struct {
	Meta `json:"metadata"`
}

// Node mirrors core/v1 Node.
type Node struct {
	Meta   `json:"metadata"`
	Spec   NodeSpec   `json:"spec"`
	Status NodeStatus `json:"status"`
}

// NodeSpec holds the ranges that the cluster assigned to a node's pods.
type NodeSpec struct {
	PodCIDR  string   `json:"podCIDR,omitempty"`
	PodCIDRs []string `json:"podCIDRs,omitempty"`
}

// NodeStatus holds the addresses that a node reports.
type NodeStatus struct {
	Addresses []NodeAddress `json:"addresses,omitempty"`
}

// NodeAddress is an address with a type such as InternalIP or Hostname.
type NodeAddress struct {
	Type    string `json:"type"`
	Address string `json:"address"`
}

// Controller mirrors apps/v1 Deployment, StatefulSet and DaemonSet.
type Controller struct {
	Meta `json:"metadata"`
	Spec struct {
		Selector Selector `json:"selector"`
	} `json:"spec"`
}

// Pod mirrors core/v1 Pod.
type Pod struct {
	Meta   `json:"metadata"`
	Spec   PodSpec   `json:"spec"`
	Status PodStatus `json:"status"`
}

// PodSpec holds a pod's node and its named ports.
type PodSpec struct {
	NodeName       string      `json:"nodeName,omitempty"`
	HostNetwork    bool        `json:"hostNetwork,omitempty"`
	Containers     []Container `json:"containers,omitempty"`
	InitContainers []Container `json:"initContainers,omitempty"`
}

// Container is a container of a pod.
type Container struct {
	Ports         []ContainerPort `json:"ports,omitempty"`
	RestartPolicy string          `json:"restartPolicy,omitempty"` // Always makes an init container a sidecar
}

// ContainerPort is a port that a container declares.
type ContainerPort struct {
	Name          string `json:"name,omitempty"`
	ContainerPort uint16 `json:"containerPort"`
	Protocol      string `json:"protocol,omitempty"` // empty means TCP
}

// PodStatus holds a pod's phase and addresses.
type PodStatus struct {
	Phase  string  `json:"phase,omitempty"`
	PodIP  string  `json:"podIP,omitempty"`
	PodIPs []PodIP `json:"podIPs,omitempty"`
}

// PodIP is one address of a pod.
type PodIP struct {
	IP string `json:"ip"`
}
