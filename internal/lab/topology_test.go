package lab

import (
	"fmt"
	"strings"
	"testing"
)

var topologies = map[string]string{
	exampleTopology:      "[{a false } {b false } {c false } {h1 true } {h2 true cone}]",
	"nodes: [y, no, on]": "[{y false } {no false } {on false }]", // booleans in YAML 1.1
	`{"nodes": 2, "nat": {"n1,n2": "symmetric"}}`: "[{n1 false symmetric} {n2 false symmetric}]",
	"node: 3":                       "line 1: unknown key node",
	"nodes: 2.5":                    "nodes and hosts are a number, or a list of names",
	"nodes: 251":                    "a lab has 1 to 250 nodes and hosts, not 251",
	"nodes: 200\nhosts: 51":         "a lab has 1 to 250 nodes and hosts, not 251",
	"":                              "a lab has 1 to 250 nodes and hosts, not 0",
	"nodes: 1\nfaults: [{cut: n1}]": "line 2: a value of the wrong kind",
	`nodes: ["a\n1.2.3.4 b"]`:       "invalid name",
	"nodes: [../a]":                 "invalid name",
	"nodes: [tester]":               "the name tester is reserved",
	"nodes: [h1]\nhosts: 1":         "two nodes are named h1",
	"hosts: 1\nnat: {h1: cone}":     "all hosts are behind NAT",
	"hosts: 2\nnat: {h1: full}":     `unknown kind of NAT "full"`,
}

func configOf(text string) (Config, error) {
	topology, err := ParseTopology(text)
	if err != nil {
		return Config{}, err
	}
	cfg, err := topology.Config()
	if cfg.Name = "lab"; err != nil {
		return cfg, err
	}
	return cfg, cfg.Check()
}

func TestTopology(t *testing.T) {
	for text, want := range topologies {
		cfg, err := configOf(text)
		got := fmt.Sprint(cfg.Nodes)
		if err != nil {
			got = err.Error()
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%q: got %s, want %s", text, got, want)
		}
	}
}

// A topology that is accepted gives each node its own address, and a name that is safe in /etc/hosts and as a file name.
func FuzzTopology(f *testing.F) {
	for text := range topologies {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		cfg, err := configOf(text)
		if err != nil {
			return
		}
		seen := map[addresses]bool{}
		for port, n := range cfg.all() {
			at := addressesOf(port, n)
			if seen[at] || strings.ContainsAny(n.Name, " \t\n#/.,") {
				t.Errorf("node %q has %v", n.Name, at)
			}
			seen[at] = true
		}
	})
}
