package kubernetes

import (
	"encoding/json"
	"fmt"
	"strconv"
)

// NetworkPolicy is networking.k8s.io/v1's.
type NetworkPolicy struct {
	Meta `json:"metadata"`
	Spec NetworkPolicySpec `json:"spec"`
}

// NetworkPolicySpec says what pods may be reached by, and reach.
type NetworkPolicySpec struct {
	PodSelector Selector      `json:"podSelector"`
	PolicyTypes []string      `json:"policyTypes,omitempty"`
	Ingress     []IngressRule `json:"ingress,omitempty"`
	Egress      []EgressRule  `json:"egress,omitempty"`
}

// IngressRule allows what comes from any of the peers to any of the ports; none: all.
type IngressRule struct {
	From  []PolicyPeer `json:"from,omitempty"`
	Ports []PolicyPort `json:"ports,omitempty"`
}

// EgressRule allows what goes to any of the peers and ports; none: all.
type EgressRule struct {
	To    []PolicyPeer `json:"to,omitempty"`
	Ports []PolicyPort `json:"ports,omitempty"`
}

// PolicyPeer is pods, by selectors that must both hold, or a block of addresses.
type PolicyPeer struct {
	PodSelector       *Selector `json:"podSelector,omitempty"`
	NamespaceSelector *Selector `json:"namespaceSelector,omitempty"`
	IPBlock           *IPBlock  `json:"ipBlock,omitempty"`
}

// IPBlock is a subnet without some of its parts.
type IPBlock struct {
	CIDR   string   `json:"cidr"`
	Except []string `json:"except,omitempty"`
}

// PolicyPort is a port, a range of them, or all ports of a protocol.
type PolicyPort struct {
	Protocol string    `json:"protocol,omitempty"` // none: TCP
	Port     *PortName `json:"port,omitempty"`
	EndPort  *uint16   `json:"endPort,omitempty"`
}

// PortName is the number of a port, or the name that pods have for one.
type PortName struct {
	Number uint16
	Name   string
}

// UnmarshalJSON reads a number or a text.
func (p *PortName) UnmarshalJSON(b []byte) error {
	if len(b) > 0 && b[0] == '"' {
		*p = PortName{}
		return json.Unmarshal(b, &p.Name)
	}
	n, err := strconv.ParseUint(string(b), 10, 16)
	if err != nil {
		return fmt.Errorf("port %s: it is neither a name nor a number up to 65535", b)
	}
	*p = PortName{Number: uint16(n)}
	return nil
}

// MarshalJSON writes what UnmarshalJSON reads.
func (p PortName) MarshalJSON() ([]byte, error) {
	if p.Name != "" {
		return json.Marshal(p.Name)
	}
	return json.Marshal(p.Number)
}

// Selector says which labels an object must have; an empty one selects all.
type Selector struct {
	MatchLabels      map[string]string `json:"matchLabels,omitempty"`
	MatchExpressions []Expression      `json:"matchExpressions,omitempty"`
}

// Expression is about one label: In, NotIn, Exists or DoesNotExist.
type Expression struct {
	Key      string   `json:"key"`
	Operator string   `json:"operator"`
	Values   []string `json:"values,omitempty"`
}
