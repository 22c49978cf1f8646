package runtime_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"weave.example/weave/runtime"
)

const (
	hookState = `{"ociVersion":"1.0.2-dev","id":"49db","status":"creating","pid":54,"bundle":"/b",
		"annotations":{"weave":"true","io.podman.annotations.autoremove":"TRUE"}}`
	hookConfig = `{"ociVersion":"1.0.2-dev","hostname":"web","root":{"path":"/merged"},"process":{"env":["A=1","WEAVE_CIDR=net:default"]},
		"mounts":[{"destination":"/etc/hosts","type":"bind","source":"/run/hosts"},{"destination":"/etc/resolv.conf","source":"/run/resolv.conf"},{"destination":"/proc","source":"proc"}],
		"linux":{"namespaces":[{"type":"pid"},{"type":"network","path":"/run/netns/x"}]}}`
)

func TestParseHook(t *testing.T) {
	got, err := runtime.ParseHook([]byte(hookState), []byte(hookConfig), "web", map[string]string{"weave.name": "www"})
	if err != nil {
		t.Fatal(err)
	}
	want := runtime.Hook{AutoRemove: true, Root: "/merged", Bundle: "/b", Container: runtime.Container{
		ID: "49db", Name: "web", Running: true, PID: 54, Hostname: "web", Env: []string{"A=1", "WEAVE_CIDR=net:default"},
		Labels:      map[string]string{"weave": "true", "weave.name": "www", runtime.AnnotationAutoRemove: "TRUE"},
		NetworkMode: "default", Sandbox: "/run/netns/x", HostsPath: "/run/hosts", ResolvPath: "/run/resolv.conf",
	}}
	if d := cmp.Diff(want, got); d != "" {
		t.Error(d)
	}
	host, err := runtime.ParseHook([]byte(hookState), []byte(`{"linux":{"namespaces":[{"type":"pid"}]}}`), "", nil)
	if err != nil || !host.Container.OnHost() || host.Container.Name != "49db" {
		t.Errorf("without a network namespace: %+v, %v", host, err)
	}
}

func TestParseHookOfAPod(t *testing.T) {
	first, err := runtime.ParseHook([]byte(hookState), []byte(`{"hostname":"shop"}`), "5bd620d14dca-infra", nil)
	if err != nil || first.Container.Name != "shop" {
		t.Errorf("the first container is %q, %v; want the pod's name", first.Container.Name, err)
	}
	other, err := runtime.ParseHook([]byte(hookState), []byte(`{"linux":{"namespaces":[{"type":"network","path":"/proc/7/ns/net"}]}}`), "web", nil)
	if err != nil || !other.Joins || other.Container.Name != "web" {
		t.Errorf("another container is %+v, %v; want one that joins", other, err)
	}
}

func TestParseHookWithoutNetwork(t *testing.T) {
	const engines = "/run/containers/49db/userdata/resolv.conf"
	for _, c := range []struct{ name, namespace, resolvConf, want string }{
		{"--network none", "", "", "none"},
		{"with the user's resolv.conf", "", "/etc/resolv.conf", "none"},
		{"in a pod without a network", "/proc/7/ns/net", "", "none"},
		{"--userns", "", engines, "default"},
		{"--dns none", "/run/netns/x", "", "default"},
		{"in a pod", "/proc/7/ns/net", engines, "default"},
	} {
		config := `{"mounts":[{"destination":"/etc/resolv.conf","source":"` + c.resolvConf + `"}],` +
			`"linux":{"namespaces":[{"type":"network","path":"` + c.namespace + `"}]}}`
		h, err := runtime.ParseHook([]byte(hookState), []byte(config), "web", nil)
		if err != nil || h.Container.NetworkMode != c.want {
			t.Errorf("%s: got the mode %q, %v; want %q", c.name, h.Container.NetworkMode, err, c.want)
		}
	}
}

func TestParseHookOfCompose(t *testing.T) {
	const key = "com.docker.compose."
	for _, c := range []struct {
		name, number, oneOff string
		want                 []string
	}{
		{"compose up", "1", "False", []string{"db"}},
		{"podman-compose", "1", "", []string{"db"}},
		{"compose run", "1", "True", nil},
		{"only the image's labels", "", "", nil},
	} {
		labels := map[string]string{key + "project": "shop", key + "service": "db", key + "container-number": c.number, key + "oneoff": c.oneOff}
		h, err := runtime.ParseHook([]byte(hookState), []byte(hookConfig), "shop-db-1", labels)
		if err != nil || !cmp.Equal(h.Container.Aliases, c.want) {
			t.Errorf("%s: got the aliases %q, %v; want %q", c.name, h.Container.Aliases, err, c.want)
		}
	}
}

func FuzzParseHook(f *testing.F) {
	f.Add([]byte(hookState), []byte(hookConfig))
	f.Add([]byte(`{}`), []byte(`{}`))
	f.Fuzz(func(t *testing.T, state, config []byte) {
		h, err := runtime.ParseHook(state, config, "n", nil)
		if err == nil && h.Container.ID == "" {
			t.Error("a container without an id")
		}
	})
}
