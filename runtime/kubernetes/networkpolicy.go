package kubernetes

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
)

// NetworkPolicy mirrors networking.k8s.io/v1 NetworkPolicy.
type NetworkPolicy struct {
	Meta `json:"metadata"`
	Spec NetworkPolicySpec `json:"spec"`
}

// NetworkPolicySpec describes the traffic that the selected pods may receive and send.
type NetworkPolicySpec struct {
	PodSelector Selector      `json:"podSelector"`
	PolicyTypes []string      `json:"policyTypes,omitempty"`
	Ingress     []IngressRule `json:"ingress,omitempty"`
	Egress      []EgressRule  `json:"egress,omitempty"`
}

// IngressRule allows traffic from any of the peers to any of the ports. An empty list matches everything.
type IngressRule struct {
	From  []PolicyPeer `json:"from,omitempty"`
	Ports []PolicyPort `json:"ports,omitempty"`
}

// EgressRule allows traffic to any of the peers on any of the ports. An empty list matches everything.
type EgressRule struct {
	To    []PolicyPeer `json:"to,omitempty"`
	Ports []PolicyPort `json:"ports,omitempty"`
}

// PolicyPeer selects either the pods that match both selectors or a block of addresses.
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
	Protocol string    `json:"protocol,omitempty"` // empty means TCP
	Port     *PortName `json:"port,omitempty"`
	EndPort  *uint16   `json:"endPort,omitempty"`
}

// PortName is a port number, or the name of a container's port.
type PortName struct {
	Number uint16
	Name   string
}

// UnmarshalJSON accepts a number or a string.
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

// MarshalJSON is the inverse of UnmarshalJSON.
func (p PortName) MarshalJSON() ([]byte, error) {
	if p.Name != "" {
		return json.Marshal(p.Name)
	}
	return json.Marshal(p.Number)
}

// Selector selects objects by their labels. An empty selector matches all objects.
type Selector struct {
	MatchLabels      map[string]string `json:"matchLabels,omitempty"`
	MatchExpressions []Expression      `json:"matchExpressions,omitempty"`
}

// Empty reports whether the selector has no conditions.
func (s Selector) Empty() bool { return len(s.MatchLabels)+len(s.MatchExpressions) == 0 }

// Matches reports whether an object's labels meet all conditions.
func (s Selector) Matches(labels map[string]string) bool {
	for key, want := range s.MatchLabels {
		if value, has := labels[key]; !has || value != want {
			return false
		}
	}
	for _, e := range s.MatchExpressions {
		value, has := labels[e.Key]
		in := has && slices.Contains(e.Values, value)
		if !map[string]bool{"In": in, "NotIn": !in, "Exists": has, "DoesNotExist": !has}[e.Operator] {
			return false
		}
	}
	return true
}

// Expression is a condition on one label. Operator is In, NotIn, Exists or DoesNotExist.
type Expression struct {
	Key      string   `json:"key"`
	Operator string   `json:"operator"`
	Values   []string `json:"values,omitempty"`
}
