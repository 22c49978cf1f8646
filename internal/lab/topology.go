package lab

import (
	"errors"
	"fmt"
	"regexp"
	"strings"

	"go.yaml.in/yaml/v2"
)

// A Topology is the content of a topology file.
type Topology struct {
	Nodes  Names          `yaml:"nodes"`
	Hosts  Names          `yaml:"hosts"`
	NAT    map[string]NAT `yaml:"nat"` // by a comma-separated list of names
	Seed   *uint64        `yaml:"seed"`
	Faults []string       `yaml:"faults"` // command lines, without "weave lab"
}

// Names is a number of nodes, or a list of their names.
type Names struct {
	Count int
	List  []string
}

// UnmarshalYAML implements yaml.Unmarshaler.
func (n *Names) UnmarshalYAML(decode func(any) error) error {
	var text string
	if decode(&n.List) != nil && (decode(&text) != nil || decode(&n.Count) != nil || text != fmt.Sprint(n.Count)) {
		return errors.New("nodes and hosts are a number, or a list of names such as [a, b, c]")
	}
	return nil
}

// ParseTopology parses a topology file, which is YAML or JSON.
func ParseTopology(text string) (Topology, error) {
	var t Topology
	err := yaml.UnmarshalStrict([]byte(text), &t)
	if err == nil {
		return t, nil
	}
	reason := strings.TrimPrefix(err.Error(), "yaml: ")
	if wrong, ok := errors.AsType[*yaml.TypeError](err); ok { // its texts name Go's types
		reason = regexp.MustCompile(`field (.*) not found in type .*`).ReplaceAllString(wrong.Errors[0], "unknown key $1")
		reason = regexp.MustCompile(`cannot unmarshal .*`).ReplaceAllString(reason, "a value of the wrong kind")
	}
	return t, fmt.Errorf("%s\nA topology file looks like this:\n%s", reason, exampleTopology)
}

const exampleTopology = `  nodes: [a, b, c]
  hosts: 2
  nat: {h2: cone}
  seed: 7
  faults:
    - link a b --delay 40ms`

// Config returns a lab with the topology's nodes and hosts.
func (t Topology) Config() (Config, error) {
	var c Config
	for _, kind := range []struct {
		Names
		prefix string
		host   bool
	}{{t.Nodes, "n", false}, {t.Hosts, "h", true}} {
		names, err := numbered(kind.prefix, kind.Count)
		if err != nil {
			return c, err
		}
		for _, name := range append(names, kind.List...) {
			c.Nodes = append(c.Nodes, Node{Name: name, Host: kind.host})
		}
	}
	for list, kind := range t.NAT {
		if err := c.SetNAT(list, kind); err != nil {
			return c, err
		}
	}
	return c, nil
}
