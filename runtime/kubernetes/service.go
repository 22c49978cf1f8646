package kubernetes

// Service mirrors core/v1 Service.
type Service struct {
	Meta `json:"metadata"`
	Spec ServiceSpec `json:"spec"`
}

// ServiceSpec says where clients reach a Service.
type ServiceSpec struct {
	Type                  string        `json:"type,omitempty"`
	ClusterIPs            []string      `json:"clusterIPs,omitempty"` // None for a headless Service
	ExternalIPs           []string      `json:"externalIPs,omitempty"`
	ExternalName          string        `json:"externalName,omitempty"`
	InternalTrafficPolicy string        `json:"internalTrafficPolicy,omitempty"`
	Ports                 []ServicePort `json:"ports,omitempty"`
}

// ServicePort is a port of a Service, or in an EndpointSlice the target of the Service's port with the same name.
type ServicePort struct {
	Name     string `json:"name,omitempty"`
	Protocol string `json:"protocol,omitempty"` // empty means TCP
	Port     uint16 `json:"port"`
}

// LabelServiceName is the label by which an EndpointSlice names its Service.
const LabelServiceName = "kubernetes.io/service-name"

// EndpointSlice mirrors discovery.k8s.io/v1 EndpointSlice.
type EndpointSlice struct {
	Meta      `json:"metadata"`
	Endpoints []Endpoint    `json:"endpoints"`
	Ports     []ServicePort `json:"ports"`
}

// Endpoint is one server of a Service.
type Endpoint struct {
	Addresses  []string `json:"addresses"`
	Conditions struct {
		Ready *bool `json:"ready,omitempty"` // nil means true
	} `json:"conditions"`
	Hostname  string    `json:"hostname,omitempty"`
	NodeName  string    `json:"nodeName,omitempty"`
	TargetRef Reference `json:"targetRef"`
}
