package migrate

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/api"
	addon "weave.example/weave/internal/platform/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
	"weave.example/weave/runtime/kubernetes/fakeapi"
)

const testMap = "/api/v1/namespaces/kube-system/configmaps/weave"

// A testCluster has two nodes with Weave Net.
type testCluster struct {
	*testing.T
	*fakeapi.Server
	now     time.Time
	unfit   error // the result of a rehearsal
	own     *estate
	pods    [2]agreement
	members [2]member
}

func newTestCluster(t *testing.T) *testCluster {
	c := &testCluster{T: t, Server: fakeapi.New(), own: &estate{Range: netip.MustParsePrefix("10.32.0.0/12"), MTU: 8900}}
	server := httptest.NewServer(c.Server)
	t.Cleanup(server.Close)
	conn, err := client.New(client.Config{Server: server.URL})
	if err != nil {
		t.Fatal(err)
	}
	c.Put(testMap, object{})
	c.Put(oldDaemonSet, object{})
	for i := range c.pods {
		node := fmt.Sprint("node", i)
		c.Put("/api/v1/nodes/"+node, object{})
		c.Put("/api/v1/namespaces/kube-system/pods/old-"+node, object{
			"metadata": object{"ownerReferences": []object{{"kind": "DaemonSet", "name": oldAddon}}}, "spec": object{"nodeName": node},
		})
		c.Put("/api/v1/namespaces/kube-system/pods/new-"+node, object{"status": object{"containerStatuses": []object{{"started": true}}}})
		c.members[i] = member{node, true, fmt.Sprint("02:00:00:00:00:0", i), netip.MustParsePrefix(fmt.Sprintf("10.4%d.0.0/12", i)), 8900}
		c.pods[i] = agreement{deadline: c.now.Add(patience), Successor: addon.Successor{
			Pod: &addon.Pod{Node: node, Name: "new-" + node}, Cluster: &addon.Cluster{Client: conn}, Map: testMap,
			Rehearse: func(context.Context, netip.Prefix) error { return c.unfit },
		}}
	}
	return c
}

const goesOn, deletes = "<nil>", "is being deleted"

// step lets a pod take a step, and checks its reason to wait.
func (c *testCluster) step(pod int, want string) {
	c.Helper()
	c.now = c.now.Add(time.Second)
	if err := c.pods[pod].step(c.Context(), c.now, c.members[pod], c.own); !strings.Contains(fmt.Sprint(err), want) {
		c.Fatalf("pod %d: %v; want %s", pod, err, want)
	}
}

func (c *testCluster) has(data string, members int) {
	c.Helper()
	var s settings
	if _, err := c.pods[0].exists(c.Context(), testMap, &s); err != nil || fmt.Sprint(s.Data) != "map["+data+"]" || len(s.members()) != members {
		c.Fatalf("the ConfigMap is %v, %v; want %q and %d members", s, err, data, members)
	}
}

func TestAgreement(t *testing.T) {
	const inherited, conflict = "mtu:8900 range:10.32.0.0/12", "409"
	for name, story := range map[string]func(*testCluster){
		"slow node": func(c *testCluster) {
			c.step(0, "not prepared on node1")
			c.has("", 1)
			c.step(1, conflict) // with its own announcement
			c.step(1, deletes)
			c.step(0, goesOn)
			c.step(1, goesOn)
			c.has(inherited, 0)
		},
		"prepared pod dies": func(c *testCluster) {
			c.step(0, "node1")
			c.Delete("/api/v1/namespaces/kube-system/pods/new-node0")
			c.step(1, "not prepared on node0")
		},
		"failed rehearsal and dead node": func(c *testCluster) {
			c.unfit = errors.New("no password")
			c.step(0, "no password")
			c.has("", 0)
			c.unfit = nil
			c.step(0, "node1")
			c.Put("/api/v1/nodes/node1", object{"status": object{"conditions": []object{{"type": "Ready", "status": "Unknown"}}}})
			c.step(0, deletes)
			c.own = nil
			c.members[1].Peer = ""
			c.unfit = errors.New("no password")
			c.step(1, "no password")
			c.unfit = nil
			c.step(1, goesOn)
		},
		"another range": func(c *testCluster) {
			c.Put(testMap, object{"data": object{"range": "10.244.0.0/16"}})
			c.step(0, "not in 10.244.0.0/16")
		},
		"silent router": func(c *testCluster) {
			c.own = nil
			c.step(0, "no report")
		},
		"API server down": func(c *testCluster) {
			c.Refuse(http.StatusServiceUnavailable)
			c.step(0, "waiting for the API server")
		},
		"deleted first": func(c *testCluster) {
			c.Delete(oldDaemonSet)
			c.own = nil
			c.step(0, "addresses of node1")
			c.step(1, conflict)
			c.step(1, goesOn)
			c.step(0, goesOn)
			if c.has(inherited, 0); len(c.pods[0].estate.Ring) != 2 {
				c.Errorf("the ring is %v, want both gateways", c.pods[0].estate.Ring)
			}
		},
		"deleted first, slow node": func(c *testCluster) {
			c.Delete(oldDaemonSet)
			c.own = nil
			c.step(0, "addresses of node1")
			c.now = c.now.Add(patience)
			c.step(0, goesOn)
		},
		"no Weave Net": func(c *testCluster) {
			c.Delete(oldDaemonSet)
			c.own, c.members[0] = nil, member{Node: "node0"}
			c.step(0, goesOn)
			c.has("", 0)
			c.Refuse(http.StatusForbidden)
			c.step(0, goesOn)
		},
	} {
		t.Run(name, func(t *testing.T) { story(newTestCluster(t)) })
	}
}

func TestSandboxes(t *testing.T) {
	dir, reused, unsaved := t.TempDir(), netip.MustParsePrefix("10.32.0.2/12"), netip.MustParsePrefix("10.32.0.3/12")
	for age, id := range []string{`cut"`, "new", "old"} {
		path := filepath.Join(dir, id)
		text := fmt.Appendf(nil, `{"containerId": "%s", "cniArgs": [["K8S_POD_NAME", "web"]], "result": {"ips": [{"address": %q}]}}`, id, reused)
		if os.WriteFile(path, text, 0o600) != nil || os.Chtimes(path, time.Time{}, time.Unix(int64(9-age), 0)) != nil {
			t.Fatal("cannot write", path)
		}
	}
	got := sandboxes(dir, snapshot{Allocations: []allocation{{"old", reused}, {"other", unsaved}}})
	if got[reused].ContainerID != "new" || got[reused].labels()[api.LabelPodName] != "web" || got[unsaved].ContainerID != "other" {
		t.Errorf("got %v", got)
	}
}
