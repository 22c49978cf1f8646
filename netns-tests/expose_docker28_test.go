package netnstests

import (
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// docker28Rules installs the rules that dockerd 28 and later create for a container on docker0 with `-p 8080:80`. They drop packets that
// reach the container's address through another interface. The drop is in the raw table, so no filter rule can override it.
func docker28Rules(t *testing.T, h *lab.Host) *lab.Container {
	t.Helper()
	for _, rule := range []string{
		"-N DOCKER", "-N DOCKER-BRIDGE", "-N DOCKER-CT", "-N DOCKER-FORWARD", "-N DOCKER-INTERNAL", "-N DOCKER-USER", "-P FORWARD DROP",
		"-A FORWARD -j DOCKER-USER", "-A FORWARD -j DOCKER-FORWARD",
		"-A DOCKER -d 172.17.0.2/32 ! -i docker0 -o docker0 -p tcp -m tcp --dport 80 -j ACCEPT", "-A DOCKER ! -i docker0 -o docker0 -j DROP",
		"-A DOCKER-BRIDGE -o docker0 -j DOCKER", "-A DOCKER-CT -o docker0 -m conntrack --ctstate RELATED,ESTABLISHED -j ACCEPT",
		"-A DOCKER-FORWARD -j DOCKER-CT", "-A DOCKER-FORWARD -j DOCKER-INTERNAL", "-A DOCKER-FORWARD -j DOCKER-BRIDGE", "-A DOCKER-FORWARD -i docker0 -j ACCEPT",
		"-t nat -N DOCKER", "-t nat -A PREROUTING -m addrtype --dst-type LOCAL -j DOCKER",
		"-t nat -A OUTPUT ! -d 127.0.0.0/8 -m addrtype --dst-type LOCAL -j DOCKER", "-t nat -A POSTROUTING -s 172.17.0.0/16 ! -o docker0 -j MASQUERADE",
		"-t nat -A DOCKER ! -i docker0 -p tcp -m tcp --dport 8080 -j DNAT --to-destination 172.17.0.2:80",
		"-t raw -A PREROUTING -d 172.17.0.2/32 ! -i docker0 -j DROP",
	} {
		system(t, h.NS, append([]string{"iptables"}, strings.Fields(rule)...)...)
	}
	return dockerContainer(t, h)
}

// From Docker 28 on, weave's containers reach those on docker0 only through published ports, unless Docker allows direct routing.
func TestExposeBesideDocker28(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	one := newLab(t, lab.Config{Hosts: 1}).Hosts[0]
	d := docker28Rules(t, one)
	launch(t, one)
	c := container(t, one, "10.2.1.1/24")
	run(t, one, "expose", "10.2.1.10/24")
	system(t, c.NS, "ip", "route", "add", "default", "via", "10.2.1.10")
	seen := serves(t, d.NS, "172.17.0.2:80")
	comesFrom(t, c.NS, "10.2.1.10:8080", seen, "172.17.0.1")
	cutOff(t, c.NS, "172.17.0.2")
	cutOff(t, d.NS, "10.2.1.1")
	system(t, one.NS, "iptables", "-t", "raw", "-F", "PREROUTING") // "allow-direct-routing": true
	comesFrom(t, c.NS, "172.17.0.2:80", seen, "172.17.0.1")
	reaches(t, c.NS, "172.17.0.2")
}
