package runtime

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path"
	"strings"
)

// AnnotationAutoRemove is set by Podman on containers that are removed when they exit (podman-run(1), --rm).
const AnnotationAutoRemove = "io.podman.annotations.autoremove"

// annotationPod is set by Podman on the members of a pod. It names the infra container, if there is one.
const annotationPod = "io.kubernetes.cri-o.SandboxID"

// Hook is the input of an OCI hook (runtime-spec, "State" and "POSIX-platform Hooks").
type Hook struct {
	Container  Container // Running is false after the container ended
	AutoRemove bool      // it will not start again
	Root       string    // host path of its root directory
	Bundle     string    // host directory with the engine's files for it; removed with the container
	Joins      bool      // it joins another container's network namespace, as the members of a pod do
}

// ParseHook parses a runtime's state and the bundle's config.json. Neither contains the name or the labels, so the caller gets those from
// the engine. Annotations count as labels too, but a label of the same name wins.
func ParseHook(state, config []byte, name string, labels map[string]string) (Hook, error) {
	var st struct {
		ID, Status, Bundle string
		PID                int
		Annotations        map[string]string
	}
	if err := json.Unmarshal(state, &st); err != nil {
		return Hook{}, fmt.Errorf("read the runtime's state: %w", err)
	}
	if st.ID == "" {
		return Hook{}, fmt.Errorf("read the runtime's state: it has no id")
	}
	var cfg struct {
		Hostname string
		Root     struct{ Path string }
		Process  struct{ Env []string }
		Mounts   []struct{ Destination, Source string }
		Linux    struct{ Namespaces []struct{ Type, Path string } }
	}
	if err := json.Unmarshal(config, &cfg); err != nil {
		return Hook{}, fmt.Errorf("read the bundle's config.json: %w", err)
	}
	h := Hook{AutoRemove: st.Annotations[AnnotationAutoRemove] == "TRUE", Root: cfg.Root.Path, Bundle: st.Bundle}
	c := Container{
		ID: st.ID, Name: cmp.Or(podName(name, cfg.Hostname), st.ID), Running: st.PID > 0 && st.Status != "stopped", PID: st.PID,
		Hostname: cfg.Hostname, Env: cfg.Process.Env, Labels: map[string]string{}, NetworkMode: "host",
	}
	maps.Copy(c.Labels, st.Annotations)
	maps.Copy(c.Labels, labels)
	for _, m := range cfg.Mounts {
		if dir, ok := strings.CutSuffix(m.Source, "/_data"); ok && path.Base(path.Dir(dir)) == "volumes" && IsNamedVolume(path.Base(dir)) {
			c.NamedVolume = true
		}
		switch m.Destination {
		case "/etc/hosts":
			c.HostsPath = m.Source
		case "/etc/resolv.conf":
			c.ResolvPath = m.Source
		}
	}
	for _, ns := range cfg.Linux.Namespaces {
		if ns.Type == "network" {
			c.NetworkMode, c.Sandbox = "default", ns.Path
			h.Joins = strings.HasPrefix(ns.Path, "/proc/") // a namespace that the engine created itself has a path outside /proc
		}
	}
	// Podman sets up a network before the hooks, except in a user namespace and for a joiner. Its resolv.conf then shows that there is one.
	if !c.OnHost() && (c.Sandbox == "" || h.Joins) && !strings.HasSuffix(c.ResolvPath, "/userdata/resolv.conf") {
		c.NetworkMode = none
	}
	c.Joins = h.Joins
	c.InfraID = st.Annotations[annotationPod]
	if c.Joins && c.InfraID != "" { // `kube play` labels a pod's members, not its infra container
		if env, _ := c.Getenv("HOSTNAME"); c.Hostname == "" {
			c.Hostname = env
		}
		c.Aliases = strings.Fields(c.Hostname)
	}
	if c.ReplicaOf() != "" { // Compose gives it this alias in its networks, of which a hook learns nothing
		c.Aliases = append(c.Aliases, c.Labels[labelService])
	}
	h.Container = c
	return h, nil
}

// podName returns the pod's name for its infra container, whose own name Podman derives from the pod's ID. Other names are unchanged.
func podName(name, hostname string) string {
	id, infra := strings.CutSuffix(name, "-infra")
	if infra && hostname != "" && len(id) == 12 && strings.Trim(id, "0123456789abcdef") == "" {
		return hostname
	}
	return name
}
