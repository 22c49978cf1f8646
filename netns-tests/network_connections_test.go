package netnstests

import (
	"strings"
	"testing"

	"weave.example/weave/netns-tests/lab"
)

// connectionOptions checks that each option of a container's connection to a network of Docker holds, or is a problem in the status.
func connectionOptions(t *testing.T, m *lab.Machine) {
	const named = ",driver-opt=com.docker.network.endpoint.ifname="
	good(t, m.Docker(words("network create --config-only -o com.docker.network.bridge.enable_icc=false closed")...))
	bad(t, m.Docker(words("network create -d weavemesh --config-from closed copied")...), "does not hold")
	good(t, m.Docker(words("network create -d weavemesh --subnet 10.11.0.0/24 -o com.docker.network.container_iface_prefix=eth -o mtu=1450 prefixed")...))
	good(t, m.Docker(words("network create --subnet 10.11.1.0/24 local")...))
	for _, c := range []struct{ name, networks, has string }{
		{"usual", "name=prefixed,link-local-ip=169.254.7.6", `(?s)eth0 +inet 10\.11\.0\..*default via \S+ dev eth1`},
		{"first", "name=weave" + named + "eth0", `eth0 +inet 10\.[34]`},
		{
			"tuned", "name=prefixed" + named + "lan0,link-local-ip=169.254.7.7,driver-opt=com.docker.network.endpoint.sysctls=net.ipv4.conf.IFNAME.tag=77",
			`(?s)lan0 +inet 169\.254\.7\.7.*lan0/tag:77`,
		},
		{"odd", "name=weave" + named + "backend", `ethwe0 +inet`},
		{"mixed", "name=weave" + named + "eth0 --network name=local" + named + "eth1", `eth1 +inet 10\.11\.1\.`},
	} {
		good(t, m.Docker(words("run -d --stop-signal KILL --name %s --network %s %s", c.name, c.networks, lab.ImageName)...))
		prints(t, c.has, m.Docker, "exec", c.name, "sh", "-c", "ip -o addr; ip route; grep . /proc/sys/net/ipv4/conf/*/tag")
	}
	findsByName(t, m, "usual", "tuned")
	succeeds(t, m.Docker, words("exec usual ping -c1 -W1 169.254.7.7")...)
	good(t, m.Weave("stop"))
	good(t, m.Weave("launch", "--resume"))
	status := prints(t, `(?s)mixed has the interface ethwe0.*odd has the interface ethwe0.*ends in 0`, m.Weave, "status")
	if strings.Count(status, "has the interface") != 2 {
		t.Errorf("an interface with the wanted name is a problem:\n%s", status)
	}
	good(t, m.Docker("restart", "usual"))
	prints(t, `eth0 +inet 10\.11\.0\.`, m.Docker, "exec", "usual", "ip", "-o", "addr")
	if log := good(t, m.Weave("log")); strings.Contains(log, "MTU 1450") {
		t.Errorf("the MTU for the way out causes a warning:\n%s", log)
	}
}
