package lab

import (
	"fmt"
	"strings"
	"testing"
)

var published = map[string]string{
	"{a: {ports: [80, 22:22, 53/UDP]}}":      "map[a:[80/tcp at 127.0.0.1:0 22/tcp at 127.0.0.1:22 53/udp at 127.0.0.1:0]]",
	"{a: {ports: [127.0.0.1:1:2, 1:2/udp]}}": "map[a:[2/tcp at 127.0.0.1:1 2/udp at 127.0.0.1:1]]",
	"{n1..n2: {ports: ['127.0.0.1::80']}}":   "map[n1:[80/tcp at 127.0.0.1:0] n2:[80/tcp at 127.0.0.1:0]]",
	"{host: {ports: []}}":                    "map[]",
	"{host: , a: {ports: [80]}}":             "f: line 1: ports: the name host stands for the clients",
	"{n1..n2: {ports: [8080:80]}}":           "f: line 1: ports: 127.0.0.1:8080 leads to n1 already",
	"{a: {ports: [80]}}\nnat: {a: cone}":     "f: line 1: ports: a is behind NAT",
	"{a: {ports: [0.0.0.0:8080:80]}}":        "f: line 1: ports: invalid port",
	"{a: {ports: [65536]}}":                  "f: line 1: ports: invalid port",
	"{a: {ports: [80:0]}}":                   "f: line 1: ports: invalid port",
	"{a: {ports: 80}}":                       "f: line 1: ports should be a list",
	"{a: }\nports: [80]":                     "f: line 2: unknown key ports: it applies to a node",
	"{n1..n249: , z: {ports: [80]}}":         "map[z:[80/tcp at 127.0.0.1:0]]",
}

func TestPorts(t *testing.T) {
	for nodes, want := range published {
		cfg, err := configOf("nodes: " + nodes)
		got := fmt.Sprint(cfg.Ports)
		if err != nil {
			got = err.Error()
		} else if cfg.all()[len(cfg.Nodes)].Name != Tester {
			t.Errorf("%q moves the tester, and so changes the faults of a seed", nodes)
		}
		if !strings.HasPrefix(got, want) {
			t.Errorf("%q: got %s, want %s", nodes, got, want)
		}
	}
}
