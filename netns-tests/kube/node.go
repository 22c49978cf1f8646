package kube

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"weave.example/weave/netns-tests/lab"
)

// Node is a machine with containerd, kubelet and kube-proxy.
type Node struct {
	*lab.Machine
	Name    string
	cluster *Cluster
	serving []*lab.Service
}

// nodeScript binds the node's directories to its own disk, so that it leaves no files behind, and installs the CNI plugins. It makes all
// mounts shared, as kubelet requires.
const nodeScript = `
set -e
for d in opt var/log var/lib/kubelet var/lib/cni; do
  mkdir -p "$1/$d" "/$d"
  mount --bind "$1/$d" "/$d"
done
mkdir -p /opt/cni/bin /etc/cni/net.d /var/log/pods /var/lib/kubelet/static
cp /usr/lib/cni/loopback /usr/lib/cni/portmap /opt/cni/bin
mount --make-rshared /
`

const containerdConfig = `version = 2
root = "%[1]s/containerd"
state = "/run/containerd"
[grpc]
  address = "/run/containerd/containerd.sock"
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "%[2]s"
  restrict_oom_score_adj = true # who may not lower it has no other way
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = "/opt/cni/bin"
    conf_dir = "/etc/cni/net.d"
`

// kubeletConfig claims that kubelet runs in a user namespace. Kubelet then tolerates errors in setting sysctls and limits.
// Resizing is off, because kubelet may try it on a pod that was deleted by force, and then panics without cgroupsPerQOS.
const kubeletConfig = `apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
cgroupDriver: cgroupfs
cgroupsPerQOS: false
enforceNodeAllocatable: []
failSwapOn: false
staticPodPath: /var/lib/kubelet/static
failCgroupV1: false
oomScoreAdj: 0
resolvConf: /run/resolv.conf
evictionHard: {memory.available: "1Mi", nodefs.available: "0%", imagefs.available: "0%", nodefs.inodesFree: "0%"}
imageGCHighThresholdPercent: 100
imageGCLowThresholdPercent: 99
nodeStatusUpdateFrequency: 2s
syncFrequency: 5s
configMapAndSecretChangeDetectionStrategy: Watch
featureGates: {KubeletInUserNamespace: true, InPlacePodVerticalScaling: false}
containerRuntimeEndpoint: unix:///run/containerd/containerd.sock
`

const proxyConfig = `apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
mode: %s
clientConnection: {kubeconfig: %s}
hostnameOverride: %s
clusterCIDR: "%s"
conntrack: {maxPerCore: 0, min: 0, tcpEstablishedTimeout: 0s, tcpCloseWaitTimeout: 0s}
`

// stateDir holds weave's state. It is in memory, as on the lab's plain hosts: a restart waits for its writes, which other tests would delay
// on the disk that they share.
const stateDir = "var/lib/cni"

func (c *Cluster) newNode(h *lab.Host) (*Node, error) {
	disk := filepath.Join(c.dir, fmt.Sprintf("node%d", h.Index))
	state := filepath.Join(disk, stateDir)
	if err := os.MkdirAll(state, 0o755); err != nil {
		return nil, err
	}
	if err := syscall.Mount("tmpfs", state, "tmpfs", 0, "mode=755"); err != nil {
		return nil, fmt.Errorf("mount %s: %w", state, err)
	}
	c.mounts = append(c.mounts, state)
	m, err := h.NewMachine(disk)
	if err != nil {
		return nil, err
	}
	n := &Node{Machine: m, Name: fmt.Sprintf("node%d", h.Index), cluster: c}
	return n, n.start()
}

// start starts the node's programs. It also works after Machine.Crash and Machine.Boot.
func (n *Node) start() error {
	if err := n.startRuntime(); err != nil {
		return err
	}
	return errors.Join(n.proxy(), n.Kubelet())
}

// startRuntime configures the node and starts containerd.
func (n *Node) startRuntime() error {
	disk := n.Disk()
	pods, _ := n.cluster.cfg.ranges()
	if n.cluster.cfg.PodRange6 != "" {
		if err := outcome(n.Run("ip", "-6", "route", "replace", "default", "via", underlay6)); err != nil {
			return err
		}
	}
	route := n.Run("ip", "route", "replace", "default", "via", apiAddress)
	if r := n.Run("sh", "-c", nodeScript, "sh", disk); r.RC != 0 || r.Err != nil || route.RC != 0 {
		return fmt.Errorf("%v %v", r, route)
	}
	for name, text := range map[string]string{
		"containerd.toml": fmt.Sprintf(containerdConfig, disk, PauseName),
		"kubelet.yaml":    kubeletConfig,
		"proxy.yaml":      fmt.Sprintf(proxyConfig, n.cluster.cfg.Proxy, n.cluster.Kubeconfig(), n.Name, pods),
	} {
		if err := os.WriteFile(filepath.Join(disk, name), []byte(text), 0o644); err != nil {
			return err
		}
	}
	if err := n.serve("containerd", "containerd", "-c", disk+"/containerd.toml"); err != nil {
		return err
	}
	if err := lab.Eventually(startLimit, func() error { return outcome(n.Run("ctr", "version")) }); err != nil {
		return fmt.Errorf("%w\n%s", err, n.logOf("containerd"))
	}
	for _, image := range n.cluster.cfg.Images {
		if err := outcome(n.Run("ctr", "-n", "k8s.io", "images", "import", image)); err != nil {
			return err
		}
	}
	return nil
}

// proxy starts the node's kube-proxy.
func (n *Node) proxy() error {
	return n.serve("kube-proxy", n.cluster.program("kube-proxy"), "--config", n.Disk()+"/proxy.yaml")
}

// ownCgroups runs a command that sees only the cgroup $1 in each cgroup v1 hierarchy. Kubelet reads all cgroups before it registers its
// node, and gives up after 30 seconds. Reading the cgroups of other tests' containers can take longer than that.
const ownCgroups = `set -e
mount --make-rprivate /sys
for h in $(findmnt -n -l -t cgroup -o TARGET | sort -u); do
  mkdir -p "$h$1"
  mount --bind "$h$1" "$h"
done
shift
exec "$@"`

// Kubelet starts the node's kubelet.
func (n *Node) Kubelet() error {
	ips := n.Host.IP
	if n.cluster.cfg.PodRange6 != "" {
		ips += "," + n.Host.IP6
	}
	return n.serve("kubelet", "unshare", "--mount", "--propagation", "unchanged", "sh", "-c", ownCgroups, "sh", n.CgroupParent(),
		n.cluster.program("kubelet"), "--config", n.Disk()+"/kubelet.yaml", "--kubeconfig", n.cluster.Kubeconfig(),
		"--hostname-override", n.Name, "--node-ip", ips)
}

func (n *Node) serve(name string, args ...string) error {
	s, err := n.Serve(name, args...)
	if err == nil {
		n.serving = append(n.serving, s)
	}
	return err
}

// registered waits until the node has registered with the API server.
func (n *Node) registered() error {
	err := lab.Eventually(startLimit, func() error {
		_, err := n.cluster.kubectl("get", "node", n.Name)
		return err
	})
	if err != nil {
		return fmt.Errorf("%w\n%s", err, n.logOf("kubelet"))
	}
	return nil
}

func (n *Node) logOf(name string) string {
	text, _ := os.ReadFile(filepath.Join(n.Disk(), name+".log"))
	return tail(text)
}

// forget removes the links and nftables rules that a power failure would clear. In the lab, a node's network namespace outlives its
// machine.
const forget = `for l in $(ip -o link | cut -d: -f2 | cut -d@ -f1); do
  case $l in lo | eth0) ;; *) ip link del $l 2>/dev/null ;; esac
done
nft flush ruleset`

// powerFails simulates a power failure. Only the node's disk survives.
func (n *Node) powerFails() error {
	ctx, cancel := context.WithTimeout(context.Background(), startLimit)
	defer cancel()
	return errors.Join(n.Crash(), outcome(n.Host.Run(ctx, nil, "", "sh", "-c", forget)))
}

// close stops the node.
func (n *Node) close() error {
	err := n.Crash()
	for _, s := range n.serving {
		s.Stop()
	}
	return err
}

// outcome returns an error if the command failed.
func outcome(r lab.Result) error {
	if r.RC != 0 || r.Err != nil {
		return errors.New(r.String())
	}
	return nil
}
