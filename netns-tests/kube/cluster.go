package kube

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"weave.example/weave/netns-tests/lab"
)

// Addresses of the control plane, and the ranges for services.
const (
	apiAddress    = "10.99.0.254"
	apiURL        = "https://" + apiAddress + ":6443"
	ServiceRange  = "10.96.0.0/16"
	serviceRange6 = "fd00:10:96::/112"
	apiService    = "10.96.0.1" // where pods reach the API server
	underlay6     = "fd99::254"
	startLimit    = 2 * time.Minute // for one component to start on a busy machine
)

// Config describes a Cluster.
type Config struct {
	Nodes int
	// Proxy is the mode of kube-proxy: iptables or nftables.
	Proxy string
	// PodRange is the range that the controller manager divides among the nodes. If it is empty, nodes get no pod CIDR.
	PodRange string
	// PodRange6 is the same for IPv6. It needs a PodRange, and makes the cluster dual-stack.
	PodRange6 string
	// Images are the archives to import into every node's containerd.
	Images []string
}

// ranges returns the pod and service ranges in the syntax of Kubernetes' flags.
func (c Config) ranges() (pods, services string) {
	if c.PodRange6 == "" {
		return c.PodRange, ServiceRange
	}
	return c.PodRange + "," + c.PodRange6, ServiceRange + "," + serviceRange6
}

// Cluster is a control plane and its nodes.
type Cluster struct {
	Lab   *lab.Lab
	Nodes []*Node

	cfg    Config
	dir    string   // on a disk, not a tmpfs
	mounts []string // below dir
	parts  []*exec.Cmd

	closing chan struct{} // a send stops keepLogs
}

// Programs returns the directory of the Kubernetes binaries, or the path of one binary that contains them all. It returns "" if
// WEAVE_KUBERNETES is unset.
func Programs() string { return os.Getenv("WEAVE_KUBERNETES") }

// program returns the path of a Kubernetes component, such as kubelet.
func (c *Cluster) program(name string) string { return filepath.Join(c.dir, "bin", name) }

// linkPrograms creates a symlink for each component. An all-in-one binary picks the component by the name of the link.
func (c *Cluster) linkPrograms() error {
	from, err := filepath.Abs(Programs())
	if err != nil {
		return err
	}
	info, err := os.Stat(from)
	if err != nil {
		return fmt.Errorf("WEAVE_KUBERNETES: %w", err)
	}
	errs := []error{os.Mkdir(c.program(""), 0o755)}
	for _, name := range []string{"etcd", "kube-apiserver", "kube-controller-manager", "kube-proxy", "kube-scheduler", "kubelet", "kubectl"} {
		target := from
		if info.IsDir() {
			target = filepath.Join(from, name)
		}
		errs = append(errs, os.Symlink(target, c.program(name)))
	}
	return errors.Join(errs...)
}

// Start starts a cluster without a network plugin, so its nodes are not ready yet. If Start fails with a non-nil Cluster, the caller must
// still close it.
func Start(l *lab.Lab, cfg Config) (*Cluster, error) {
	dir, err := os.MkdirTemp("/var/tmp", "weave-kube-")
	if err != nil {
		return nil, err
	}
	c := &Cluster{Lab: l, cfg: cfg, dir: dir, closing: make(chan struct{})}
	go c.keepLogs()
	if err := c.linkPrograms(); err != nil {
		return c, err
	}
	if err := c.control(); err != nil {
		return c, err
	}
	for _, h := range l.Hosts[:cfg.Nodes] {
		n, err := c.newNode(h)
		if err != nil {
			return c, fmt.Errorf("node%d: %w", h.Index, err)
		}
		c.Nodes = append(c.Nodes, n)
	}
	for _, n := range c.Nodes {
		if err := n.registered(); err != nil {
			return c, err
		}
	}
	return c, nil
}

// Close stops the nodes and the control plane, and removes their files. It returns an error if a pod of weave has crashed.
func (c *Cluster) Close() error {
	var errs []error
	for _, n := range c.Nodes {
		errs = append(errs, n.close())
	}
	for _, p := range c.parts {
		_ = p.Process.Kill()
		_ = p.Wait()
	}
	for _, dir := range c.mounts {
		errs = append(errs, syscall.Unmount(dir, syscall.MNT_DETACH))
	}
	c.closing <- struct{}{}
	return errors.Join(append(errs, c.crashes(), os.RemoveAll(c.dir))...)
}

// Kubeconfig returns the path of an administrator's kubeconfig.
func (c *Cluster) Kubeconfig() string { return filepath.Join(c.dir, "kubeconfig") }

const kubeconfig = `apiVersion: v1
kind: Config
clusters: [{name: lab, cluster: {server: "` + apiURL + `", insecure-skip-tls-verify: true}}]
users: [{name: admin, user: {token: admin}}]
contexts: [{name: lab, context: {cluster: lab, user: admin}}]
current-context: lab
`

// control starts the control plane. The API server generates a self-signed certificate, which also serves as the CA.
func (c *Cluster) control() error {
	for name, text := range map[string]string{"kubeconfig": kubeconfig, "tokens.csv": "admin,admin,admin,system:masters\n"} {
		if err := os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600); err != nil {
			return err
		}
	}
	key := filepath.Join(c.dir, "account.key")
	if err := writeKey(key); err != nil {
		return err
	}
	pods, services := c.cfg.ranges()
	const etcd = "http://127.0.0.1:2379"
	if err := c.part("etcd", "--data-dir", c.dir+"/etcd", "--listen-client-urls", etcd, "--advertise-client-urls", etcd, "--unsafe-no-fsync"); err != nil {
		return err
	}
	err := c.part("kube-apiserver", "--etcd-servers="+etcd, "--bind-address="+apiAddress, "--advertise-address="+apiAddress, "--secure-port=6443",
		"--cert-dir="+c.dir+"/certs", "--service-cluster-ip-range="+services, "--token-auth-file="+c.dir+"/tokens.csv",
		"--service-account-issuer=https://kubernetes.default.svc", "--service-account-key-file="+key, "--service-account-signing-key-file="+key,
		"--authorization-mode=RBAC,Node", "--kubelet-preferred-address-types=InternalIP", "--allow-privileged=true")
	if err != nil {
		return err
	}
	if err := lab.Eventually(startLimit, func() error {
		_, err := c.kubectl("get", "--raw", "/readyz")
		return err
	}); err != nil {
		return fmt.Errorf("%w\n%s", err, c.log("kube-apiserver"))
	}
	if err := c.part("kube-scheduler", "--kubeconfig", c.Kubeconfig(), "--leader-elect=false", "--bind-address=127.0.0.1"); err != nil {
		return err
	}
	manager := []string{
		"--kubeconfig", c.Kubeconfig(), "--leader-elect=false", "--bind-address=127.0.0.1", "--cert-dir=" + c.dir + "/manager",
		"--service-account-private-key-file=" + key, "--root-ca-file=" + c.dir + "/certs/apiserver.crt", "--use-service-account-credentials",
		"--node-monitor-grace-period=20s",
	}
	if c.cfg.PodRange != "" {
		manager = append(manager, "--allocate-node-cidrs", "--cluster-cidr="+pods, "--service-cluster-ip-range="+services)
	}
	return c.part("kube-controller-manager", manager...)
}

// part starts a control plane component on the underlay.
func (c *Cluster) part(name string, args ...string) error {
	log, err := os.Create(filepath.Join(c.dir, name+".log"))
	if err != nil {
		return err
	}
	defer log.Close()
	cmd := exec.Command(c.program(name), args...)
	cmd.Stdout, cmd.Stderr, cmd.Dir = log, log, c.dir
	if err := c.Lab.Under.Start(cmd); err != nil {
		return err
	}
	c.parts = append(c.parts, cmd)
	return nil
}

// pause suspends or resumes the API server.
func (c *Cluster) pause(on bool) error {
	signal := syscall.SIGCONT
	if on {
		signal = syscall.SIGSTOP
	}
	for _, p := range c.parts {
		if p.Path == c.program("kube-apiserver") {
			return p.Process.Signal(signal)
		}
	}
	return errors.New("there is no API server")
}

// log returns the end of a component's log.
func (c *Cluster) log(name string) string {
	text, _ := os.ReadFile(filepath.Join(c.dir, name+".log"))
	return string(text[max(0, len(text)-3000):])
}

// kubectl runs kubectl as an administrator.
func (c *Cluster) kubectl(args ...string) (string, error) { return c.kubectlWith("", args...) }

func (c *Cluster) kubectlWith(stdin string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), startLimit)
	defer cancel()
	r := c.Lab.Under.Run(ctx, []string{"KUBECONFIG=" + c.Kubeconfig(), "HOME=" + c.dir}, stdin, c.program("kubectl"), args...)
	if r.RC != 0 || r.Err != nil {
		return r.Stdout, fmt.Errorf("%v", r)
	}
	return strings.TrimSpace(r.Stdout), nil
}

// Script runs a shell script in dir, with kubectl configured for the cluster.
func (c *Cluster) Script(dir, text string) lab.Result {
	ctx, cancel := context.WithTimeout(context.Background(), 2*startLimit)
	defer cancel()
	env := []string{"KUBECONFIG=" + c.Kubeconfig(), "HOME=" + c.dir, "PATH=" + c.program("") + ":" + os.Getenv("PATH")}
	return c.Lab.Under.Run(ctx, env, "cd "+dir+"\n"+text, "sh", "-e")
}

// tail returns the end of a text.
func tail(text []byte) string {
	const most = 4000
	return string(bytes.TrimSpace(text[max(0, len(text)-most):]))
}
