package kube

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
	"weave.example/weave/netns-tests/weavenet"
)

// soon is the timeout for things that take a cluster seconds, allowing for a busy machine.
const soon = 2 * time.Minute

func TestMain(m *testing.M) {
	if os.Args[0] == weavenet.Path {
		weavenet.Main()
	}
	flag.Parse()
	if !area.Selected(area.Kube) {
		skip.Note("left to make test AREA=kube")
		return
	}
	os.Exit(lab.Main(m.Run))
}

// manifest is the file that users apply.
const manifest = "../../packaging/kubernetes/weave.yaml"

// cluster starts a cluster without a network plugin.
func cluster(t *testing.T, cfg Config) *Cluster {
	t.Helper()
	if err := lab.Available(); err != nil {
		t.Fatal(err)
	}
	l, err := lab.New(lab.Config{Hosts: cfg.Nodes})
	must(t, err)
	t.Cleanup(func() { must(t, l.Close()) })
	images := filepath.Join(t.TempDir(), "images.tar")
	must(t, WriteImages(images))
	cfg.Images = append(cfg.Images, images, os.Getenv("WEAVE_IMAGE"))
	began := time.Now()
	c, err := Start(l, cfg)
	t.Cleanup(func() {
		if t.Failed() {
			c.explain(t)
		}
		must(t, c.Close())
	})
	must(t, err)
	t.Logf("a cluster of %d nodes after %v", cfg.Nodes, time.Since(began).Round(time.Second/10))
	return c
}

// explain logs the cluster's objects, events and weave's logs after a failure.
func (c *Cluster) explain(t *testing.T) {
	for _, args := range [][]string{
		{"get", "nodes,pods,services", "-A", "-o", "wide"},
		{"get", "events", "-A", "--sort-by=.lastTimestamp"},
		{"-n", "kube-system", "logs", "-l", "app.kubernetes.io/name=weave", "--tail=40", "--prefix"},
	} {
		out, err := c.kubectl(args...)
		if len(out) > 9000 {
			out = out[len(out)-9000:]
		}
		t.Logf("kubectl %s\n%s\n%v", strings.Join(args, " "), out, err)
	}
	if os.Getenv("WEAVE_KEEP") != "" {
		t.Logf("waiting as WEAVE_KEEP is set; KUBECONFIG=%s", c.Kubeconfig())
		select {}
	}
}

func must(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func eventually(t *testing.T, check func() error) {
	t.Helper()
	if err := lab.Eventually(soon, check); err != nil {
		t.Fatal(err)
	}
}

// do runs kubectl, which must succeed.
func (c *Cluster) do(t *testing.T, args ...string) string {
	t.Helper()
	out, err := c.kubectl(args...)
	must(t, err)
	return out
}

// apply applies objects given in YAML.
func (c *Cluster) apply(t *testing.T, yaml string) {
	t.Helper()
	_, err := c.kubectlWith(yaml, "apply", "-f", "-")
	must(t, err)
}

// install applies the add-on with options of launch, and waits until all nodes are ready.
func (c *Cluster) install(t *testing.T, options ...string) {
	t.Helper()
	text, err := os.ReadFile(manifest)
	must(t, err)
	args := strings.Join(append([]string{"kube"}, options...), ", ")
	c.apply(t, strings.Replace(string(text), "args: [kube]", "args: ["+args+"]", 1))
	c.do(t, "-n", "kube-system", "rollout", "status", "daemonset/weave", "--timeout=100s")
	c.do(t, "wait", "--for=condition=Ready", "--timeout=60s", "node", "--all")
}
