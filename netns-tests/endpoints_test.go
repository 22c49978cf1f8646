package netnstests

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// endpoint is the daemon's reply to a plugin's request for a container interface.
type endpoint struct {
	Container, Interface, MAC, HostPort string
	Addresses, Gateways, NameServers    []string
	Routes                              []struct{ To, Via string }
}

// clientOf returns an HTTP client for a unix socket.
func clientOf(socket string) *http.Client {
	return &http.Client{Transport: &http.Transport{DisableKeepAlives: true, DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", socket)
	}}}
}

// plugin sends a request to a host's daemon, as engines' plugins do.
func plugin(t *testing.T, h *lab.Host, method, path string, body, reply any) (code int, text string) {
	t.Helper()
	return pluginAt(t, h.RunDir, method, path, body, reply)
}

// pluginAt is plugin for the daemon with a run directory.
func pluginAt(t *testing.T, runDir, method, path string, body, reply any) (code int, text string) {
	t.Helper()
	client := clientOf(filepath.Join(runDir, "weave-api.sock"))
	sent, err := json.Marshal(body)
	must(t, err)
	req, err := http.NewRequestWithContext(t.Context(), method, "http://weave"+path, bytes.NewReader(sent))
	must(t, err)
	req.Header.Set("Content-Type", "application/json")
	answer, err := client.Do(req)
	must(t, err)
	defer answer.Body.Close()
	all, err := io.ReadAll(answer.Body)
	must(t, err)
	if reply != nil && answer.StatusCode == http.StatusOK {
		must(t, json.Unmarshal(all, reply))
	}
	return answer.StatusCode, strings.TrimSpace(string(all))
}

// joins asks a host's daemon to create a container interface.
func joins(t *testing.T, h *lab.Host, request map[string]any) (got endpoint) {
	t.Helper()
	if code, text := plugin(t, h, http.MethodPost, "/endpoint", request, &got); code != http.StatusOK {
		t.Fatalf("%v: %d %s", request, code, text)
	}
	return got
}

func leaves(t *testing.T, h *lab.Host, id, dev string) {
	t.Helper()
	if code, text := plugin(t, h, http.MethodDelete, "/endpoint?container="+id+"&interface="+dev, nil, nil); code != http.StatusOK {
		t.Fatalf("%s leaves: %d %s", id, code, text)
	}
}

// Containers that a plugin attaches to the default network reach each other across hosts, reach their gateway, and have names.
func TestPluginEndpoints(t *testing.T) {
	area.In(t, area.Hosts)
	t.Parallel()
	l := mesh(t, lab.Config{Hosts: 2})
	one, two := l.Hosts[0], l.Hosts[1]
	web, err := one.NewContainer()
	must(t, err)
	db, err := two.NewContainer()
	must(t, err)
	id := fmt.Sprintf("%064x", 1)
	request := map[string]any{
		"Container": id, "Interface": "eth0", "Namespace": web.Path(), "Owner": "test", "Name": "web", "Aliases": []string{"www"},
		"Labels": map[string]string{"app": "shop"}, "Gateway": true, "MAC": "02:11:22:33:44:55",
	}
	got := joins(t, one, request)
	if again := joins(t, one, request); fmt.Sprint(again) != fmt.Sprint(got) {
		t.Errorf("the same request got %+v, then %+v", got, again)
	}
	other := joins(t, two, map[string]any{"Container": "db", "Interface": "net1", "Namespace": db.Path(), "Name": "db"})
	address := strings.Split(other.Addresses[0], "/")[0]
	pings(t, web, address, settle)
	pings(t, web, got.Gateways[0], settle)
	if text := run(t, one, "ps", id); !strings.Contains(text, "02:11:22:33:44:55 "+got.Addresses[0]) {
		t.Errorf("weave ps shows %s, not %+v", text, got)
	}
	for _, name := range []string{"web", "www"} {
		eventually(t, settle, func() error {
			if text := two.Weave("dns-lookup", name).Stdout; !strings.Contains(text, strings.Split(got.Addresses[0], "/")[0]) {
				return fmt.Errorf("%s has %q", name, text)
			}
			return nil
		})
	}
	run(t, one, "stop")
	launch(t, one, two.IP)
	check := "/endpoint?container=" + id + "&interface=eth0"
	if code, text := plugin(t, one, http.MethodGet, check, nil, nil); code != http.StatusOK {
		t.Errorf("after a restart: %d %s", code, text)
	}
	pings(t, web, address, settle)
	leaves(t, one, id, "eth0")
	leaves(t, one, id, "eth0")
	if code, text := plugin(t, one, http.MethodGet, check, nil, nil); code != http.StatusNotFound {
		t.Errorf("it is checked when it has gone: %d %s", code, text)
	}
	if text := run(t, one, "ps"); strings.Contains(text, id[:12]) {
		t.Errorf("left behind: %s", text)
	}
	if code, text := plugin(t, two, http.MethodPost, "/endpoint/keep", map[string]any{"Owner": "test"}, nil); code != http.StatusOK {
		t.Error(code, text)
	}
	pings(t, db, strings.Split(other.Addresses[0], "/")[0], settle) // belongs to another owner, so it was kept
}

// A plugin's containers share networks with Docker's containers, get unique addresses, and may be in several networks.
func TestPluginEndpointsInDockerNetworks(t *testing.T) {
	area.In(t, area.Docker)
	t.Parallel()
	ms := dockers(t, 2)
	one, two := ms[0], ms[1]
	ask := func(method, path, body string) (reply endpoint, refused string) {
		t.Helper()
		out := good(t, one.RunEnv(nil, body, "curl", "-s", "-w", " %{http_code}", "--unix-socket", "/run/weave/weave-api.sock", "-H", "Content-Type: application/json",
			"-X", method, "-d", "@-", "http://weave"+path))
		text, code, _ := strings.CutLast(out, " ")
		if code != "200" {
			return reply, text
		}
		must(t, json.Unmarshal([]byte(text), &reply))
		return reply, ""
	}
	good(t, two.Docker("network", "create", "-d", "weavemesh", "--subnet", "10.9.0.0/28", "shop"))
	good(t, two.Docker("run", "-d", "--name", "db", "--net", "shop", lab.ImageName))
	good(t, one.Run("ip", "netns", "add", "pod"))
	id := fmt.Sprintf("%064x", 2)
	chosen := map[string]string{"shop": `["10.9.0.9"]`, "weave": "[]", "none": "null"}
	request := func(dev, network string) string {
		return fmt.Sprintf(`{"Container":%q,"Interface":%q,"Network":%q,"Namespace":"/run/netns/pod","Name":"pod","Labels":{"app":"shop"},"Addresses":%s}`, id, dev, network, chosen[network])
	}
	var got endpoint
	eventually(t, settle, func() error { // the other host has just made the network
		var refused string
		if got, refused = ask("POST", "/endpoint", request("eth0", "shop")); refused != "" {
			return fmt.Errorf("%s", refused)
		}
		return nil
	})
	if _, refused := ask("POST", "/endpoint", request("eth1", "shop")); !strings.Contains(refused, "already, by its interface eth0") {
		t.Errorf("two interfaces in one network: %q", refused)
	}
	if _, refused := ask("POST", "/endpoint", request("eth1", "none")); !strings.Contains(refused, "no network none") {
		t.Errorf("a network that is not there: %q", refused)
	}
	common, refused := ask("POST", "/endpoint", request("eth1", "weave"))
	if refused != "" {
		t.Fatal(refused)
	}
	good(t, one.Run("ip", "netns", "exec", "pod", "ping", "-c1", "-W5", addressIn(t, two, "shop", "db")))
	findsByName(t, two, "db", "pod")
	address, _, _ := strings.Cut(got.Addresses[0], "/")
	bad(t, two.Docker("run", "--rm", "--net", "shop", "--ip", address, lab.ImageName, "true"), "in use")
	bad(t, two.Docker("network", "rm", "shop"), "active endpoints")
	if text := good(t, one.Weave("ps", "pod")); !strings.Contains(text, common.Addresses[0]) {
		t.Errorf("weave ps shows %s", text)
	}
	if text := good(t, one.Weave("ps")); !strings.Contains(text, common.Addresses[0]) || !strings.Contains(text, got.Addresses[0]) {
		t.Errorf("weave ps shows %s", text)
	}
	good(t, one.Weave("stop"))
	good(t, one.Weave("launch", two.Host.IP))
	findsByName(t, two, "db", "pod")
	good(t, one.Run("ip", "netns", "exec", "pod", "ping", "-c1", "-W5", addressIn(t, two, "shop", "db")))
	for _, dev := range []string{"eth0", "eth1", "eth0"} {
		if _, refused := ask("DELETE", "/endpoint?container="+id+"&interface="+dev, "{}"); refused != "" {
			t.Errorf("%s leaves: %s", dev, refused)
		}
	}
	if text := good(t, one.Run("ip", "netns", "exec", "pod", "ip", "-o", "link")); strings.Contains(text, "eth") {
		t.Errorf("left behind: %s", text)
	}
	good(t, two.Docker("run", "--rm", "--net", "shop", "--ip", address, lab.ImageName, "true"))
}
