package kube

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/netns-tests/weavenet"
)

// oldAddon runs the stand-in, which is the test binary. Its range is not that of the nodes' podCIDRs.
const oldAddon = `
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: weave-net, namespace: kube-system}
spec:
  selector: {matchLabels: {name: weave-net}}
  template:
    metadata: {labels: {name: weave-net}}
    spec:
      hostNetwork: true
      hostPID: true
      tolerations: [{operator: Exists}]
      volumes: [{name: program, hostPath: {path: %q}}]
      containers:
        - name: weave
          image: ` + ImageName + `
          command: [` + weavenet.Path + `, --nickname=$(NODE), "--http-addr=127.0.0.1:6784", --docker-api=, --no-dns, --expect-npc, --mtu=1300,
            --ipalloc-range=10.48.0.0/16, --password=old, %s, %s]
          env: [{name: NODE, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
          securityContext: {privileged: true}
          volumeMounts: [{name: program, mountPath: ` + weavenet.Path + `}]
`

// oldSetup exposes a node, and installs a CNI plugin for the stand-in.
const oldSetup = `
post='busybox wget -qO- --post-data= http://127.0.0.1:6784'
gateway=$($post/ip/weave:expose)
$post/expose/$gateway
echo 1 >/proc/sys/net/bridge/bridge-nf-call-iptables
iptables -t mangle -N WEAVE-SUMS # in place of turning offloads off
iptables -t mangle -A WEAVE-SUMS -j CHECKSUM --checksum-fill
iptables -t mangle -A FORWARD -j WEAVE-SUMS
cd /opt/cni/bin
printf '#!/bin/sh -e\npost="%s" gateway=%s\n' "$post" "${gateway%/*}" >weave-plugin-2.9.0
cat >>weave-plugin-2.9.0 <<'END'
[ $CNI_COMMAND = ADD ] || exit 0
address=$($post/ip/$CNI_CONTAINERID) port=$(printf vethwepl%.7s $CNI_CONTAINERID) ns=${CNI_NETNS##*/}
ip link add $port mtu 1300 master weave up type veth peer name eth0 mtu 1300 netns $ns
nsenter --net=$CNI_NETNS sh -ec "ip address add $address dev eth0; ip link set eth0 up; ip route add default via $gateway"
echo '{"cniVersion": "1.0.0", "ips": [{"address": "'$address'"}]}'
END
chmod +x weave-plugin-2.9.0
ln -sf weave-plugin-2.9.0 weave-net
echo '{"cniVersion": "1.0.0", "name": "weave", "plugins": [{"type": "weave-net"}]}' >/etc/cni/net.d/10-weave.conflist
`

// oldPolicy has the shape of the policy controller's rules. It admits the address $0.
const oldPolicy = `
iptables -N WEAVE-NPC
iptables -A WEAVE-NPC -m state --state RELATED,ESTABLISHED -j ACCEPT
iptables -A WEAVE-NPC -s $0 -j ACCEPT
iptables -I FORWARD -o weave -j DROP
iptables -I FORWARD -o weave -j WEAVE-NPC
`

func TestFromWeaveNet(t *testing.T) { fromWeaveNet(t, false) }

func TestFromDeletedWeaveNet(t *testing.T) { fromWeaveNet(t, true) }

func fromWeaveNet(t *testing.T, deleted bool) {
	c := cluster(t, Config{Nodes: 2, Proxy: "nftables", PodRange: "10.244.0.0/16"})
	self, err := os.ReadFile("/proc/self/exe")
	program := filepath.Join(c.dir, "weaver")
	must(t, err, os.WriteFile(program, self, 0o755))
	c.apply(t, fmt.Sprintf(oldAddon, program, c.Nodes[0].Host.IP, c.Nodes[1].Host.IP))
	for _, n := range c.Nodes {
		eventually(t, func() error { return outcome(n.Run("sh", "-ec", oldSetup)) })
	}
	c.do(t, "wait", "--for=condition=Ready", "--timeout=60s", "node", "--all")
	friends, web := c.run(t, "friend"), c.run(t, "web")
	friend, stranger, served := friends[0], web[0], web[1]
	c.do(t, "label", "pod", served.name, "served=yes")
	_, policy, _ := strings.Cut(friendsOnly, "---")
	c.apply(t, policy)
	must(t, outcome(c.Nodes[1].Run("sh", "-ec", oldPolicy, friend.ips[0])))
	gateways := func() (all []string) {
		for _, n := range c.Nodes {
			all = append(all, n.Run("sh", "-c", "ip link show weave | grep ether; ip -4 -br address show weave").Stdout)
		}
		return all
	}
	before := gateways()

	in := func(p pod, script string) error {
		_, err := c.kubectl("exec", p.name, "--", "sh", "-c", script, served.ips[0])
		return err
	}
	must(t, in(served, "nc -l -p 9000 -e cat >/dev/null 2>&1 &"),
		in(friend, "echo before >/tmp/in; (tail -f /tmp/in | nc $0 9000) >/tmp/out 2>&1 &"),
		in(stranger, "ping -i 0.02 $0 >/tmp/out 2>&1 &"))
	eventually(t, func() error { return in(friend, "grep before /tmp/out") })

	if deleted {
		c.do(t, "-n", "kube-system", "delete", "daemonset/weave-net", "--cascade=foreground")
	}
	c.do(t, "apply", "-f", manifest)
	for _, n := range c.Nodes {
		eventually(t, func() error {
			return outcome(n.Run("sh", "-c", "! (iptables-save; ip link; ls -l /opt/cni/bin) | grep -E 'WEAVE|-o weave -j DROP|vethwe-bridge|weave-plugin'"))
		})
	}

	must(t, in(friend, "echo after >>/tmp/in"))
	young := c.run(t, "young")
	eventually(t, func() error { return in(friend, "grep after /tmp/out") })
	c.wants(t, friend, served.ips[0]+":8080", friend.ips[0])
	c.wants(t, stranger, young[1].ips[0]+":8080", stranger.ips[0])
	must(t, in(stranger, "killall -INT ping && ! grep 'bytes from' /tmp/out"), in(young[0], "ip link show eth0 | grep 'mtu 1300'"))
	c.password(t, "")
	c.distinct(t, slices.Concat(friends, web, young))
	if after := gateways(); !slices.Equal(before, after) {
		t.Errorf("the bridges had %q, and now have %q", before, after)
	}

	// DEL finds an endpoint by the ID of its sandbox.
	weave := c.do(t, "-n", "kube-system", "get", "pods", "-l", "app.kubernetes.io/name=weave", "--field-selector=spec.nodeName="+friend.node, "-o", "name")
	sandbox := c.Nodes[0].Run("sh", "-c", "grep -l $0 /var/lib/cni/results/weave-* | cut -d- -f2", friend.name).Stdout
	if list := c.do(t, "-n", "kube-system", "exec", weave, "--", "weave", "ps"); len(sandbox) < 12 || !strings.Contains(list, sandbox[:12]) {
		t.Errorf("the sandbox %q is missing:\n%s", sandbox, list)
	}
}
