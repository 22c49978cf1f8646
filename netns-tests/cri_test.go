package netnstests

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// cri is a client of Kubernetes' CRI (runtime.v1), like a kubelet. It implements only unary gRPC calls.
type cri struct {
	t      *testing.T
	client http.Client
}

func newCRI(t *testing.T, socket string) cri {
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	return cri{t, http.Client{Transport: &http.Transport{Protocols: protocols, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}}}
}

func (c cri) call(method string, message []byte) ([]byte, error) {
	c.t.Helper()
	body := append(binary.BigEndian.AppendUint32([]byte{0}, uint32(len(message))), message...)
	req, err := http.NewRequestWithContext(c.t.Context(), http.MethodPost, "http://cri/runtime.v1.RuntimeService/"+method, bytes.NewReader(body))
	must(c.t, err)
	req.Header.Set("Content-Type", "application/grpc")
	req.Header.Set("TE", "trailers")
	resp, err := c.client.Do(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	reply, err := io.ReadAll(resp.Body)
	if err != nil {
		return nil, err
	}
	status, text := resp.Trailer.Get("Grpc-Status"), resp.Trailer.Get("Grpc-Message")
	if status == "" {
		status, text = resp.Header.Get("Grpc-Status"), resp.Header.Get("Grpc-Message")
	}
	if status != "0" {
		return nil, fmt.Errorf("%s: status %s: %s", method, status, text)
	}
	return reply[min(5, len(reply)):], nil
}

func text(b []byte, field protowire.Number, value string) []byte {
	return protowire.AppendString(protowire.AppendTag(b, field, protowire.BytesType), value)
}

func number(b []byte, field protowire.Number, value uint64) []byte {
	return protowire.AppendVarint(protowire.AppendTag(b, field, protowire.VarintType), value)
}

// field returns the first value of a protobuf string or message field.
func field(b []byte, want protowire.Number) []byte {
	for len(b) > 0 {
		num, kind, n := protowire.ConsumeTag(b)
		if n < 0 {
			return nil
		}
		b = b[n:]
		if num == want && kind == protowire.BytesType {
			value, _ := protowire.ConsumeBytes(b)
			return value
		}
		if n = protowire.ConsumeFieldValue(num, kind, b); n < 0 {
			return nil
		}
		b = b[n:]
	}
	return nil
}

// run starts a pod. A non-zero hostPort is forwarded to the pod's port 80.
func (c cri) run(m *lab.Machine, name string, hostPort uint64) (id, ip string, err error) {
	metadata := text(text(text(nil, 1, name), 2, "uid-"+name), 3, "shop")
	config := text(text(nil, 1, string(metadata)), 3, "/tmp")
	if hostPort != 0 {
		config = text(config, 5, string(number(number(nil, 2, 80), 3, hostPort)))
	}
	config = text(config, 8, string(text(nil, 1, m.CgroupParent())))
	reply, err := c.call("RunPodSandbox", text(nil, 1, string(config)))
	if err != nil {
		return "", "", err
	}
	id = string(field(reply, 1))
	status, err := c.call("PodSandboxStatus", text(nil, 1, id))
	return id, string(field(field(field(status, 1), 5), 1)), err
}

func (c cri) end(id string) {
	c.t.Helper()
	for _, method := range []string{"StopPodSandbox", "RemovePodSandbox"} {
		if _, err := c.call(method, text(nil, 1, id)); err != nil {
			c.t.Error(err)
		}
	}
}

// Pods started through CRI on two hosts reach each other, and have names, labels and host ports. They can be stopped while weave is not
// running.
func TestEnginePods(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	needs(t, "containerd", "ctr", "runc", "busybox", "iptables", "curl")
	ms := machines(t, 2)
	var runtimes []cri
	for i, m := range ms {
		bin := t.TempDir()
		must(t, linkPlugins(bin))
		good(t, m.Weave(append([]string{"launch"}, []string{ms[0].Host.IP}[:i]...)...))
		good(t, m.Weave("setup-cni", "--bin-dir", bin))
		must(t, m.StartContainerd(bin))
		runtimes = append(runtimes, newCRI(t, m.ContainerdSocket()))
	}
	web, address, err := runtimes[0].run(ms[0], "web", 8080)
	must(t, err)
	db, other, err := runtimes[1].run(ms[1], "db", 0)
	must(t, err)
	inside := func(m *lab.Machine, command string) lab.Result {
		return m.Run("sh", "-c", "ip netns exec $(ls /run/netns | head -1) "+command)
	}
	good(t, inside(ms[0], "ping -c1 -W5 "+other))
	good(t, inside(ms[0], "ping -c1 -W5 "+ms[0].Host.IP))
	names(t, ms[1], "web.shop.weave.local", address)
	if got := good(t, ms[0].Weave("ps", "web.shop")); !strings.Contains(got, " "+address+"/") {
		t.Errorf("weave ps shows %q, not %s", got, address)
	}
	good(t, ms[0].Run("sh", "-c", "ip netns exec $(ls /run/netns | head -1) sh -c 'while echo hello | busybox nc -l -p 80; do :; done' >/dev/null 2>&1 &"))
	eventually(t, settle, func() error {
		if r := ms[1].Run("sh", "-c", "busybox nc -w2 "+ms[0].Host.IP+" 8080 </dev/null"); !strings.Contains(r.Stdout, "hello") {
			return fmt.Errorf("the host's port: %v", r)
		}
		return nil
	})
	good(t, ms[0].Policy("group shop label io.kubernetes.pod.namespace=shop\ndeny * -> shop icmp\ndefault allow\n"))
	eventually(t, settle, func() error {
		if r := inside(ms[1], "ping -c1 -W1 "+address); r.RC == 0 {
			return fmt.Errorf("a policy about labels does not hold: %v", r)
		}
		return nil
	})
	runtimes[1].end(db)
	good(t, ms[0].Weave("stop"))
	runtimes[0].end(web)
	good(t, ms[0].Weave("launch"))
	for _, m := range ms {
		eventually(t, settle, func() error {
			if got := good(t, m.Weave("ps")); strings.Count(got, "\n") != 0 {
				return fmt.Errorf("left behind: %s", got)
			}
			if got := good(t, m.Run("curl", "-s", "--unix-socket", "/run/weave/weave-api.sock", "http://weave/ip")); strings.Contains(got, "plugin") {
				return fmt.Errorf("addresses are left: %s", got)
			}
			return nil
		})
	}
}

// linkPlugins links the standard CNI plugins into dir.
func linkPlugins(dir string) error {
	plugins, err := filepath.Glob("/usr/lib/cni/*")
	if err != nil || len(plugins) == 0 {
		return fmt.Errorf("there are no plugins in /usr/lib/cni (%w)", err)
	}
	return linkAll(dir, plugins)
}
