package netnstests

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/netns-tests/lab"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/docker"
	"weave.example/weave/runtime/enginetest"
	"weave.example/weave/runtime/podman"
)

// TestEngines tests the engine clients against real engines, without weave's daemon.
func TestEngines(t *testing.T) { // serial: it looks for leaked goroutines
	area.In(t, area.Engines)
	t.Run("docker", func(t *testing.T) {
		needs(t, "dockerd", "docker", "busybox")
		m := machines(t, 1)[0]
		must(t, m.StartDocker(), m.Import("docker", lab.ImageName, `CMD ["sh","-c","sleep 1000"]`))
		rig := engineRig(m, "docker", 8)
		rig.Domain = true
		rig.Start = func() error { return m.StartDocker() }
		rig.Stop, rig.Crash, rig.Pause = m.StopDocker, m.KillDocker, m.PauseDocker
		throughDocker(&rig, m.DockerSocket)
		enginetest.Run(t, rig)
	})
	t.Run("podman", func(t *testing.T) {
		rig, m := podmanRig(t, 8)
		open := func() (*podman.Engine, error) { return podman.Open("podman", "unix://"+m.PodmanSocket()) }
		if _, err := open(); err != nil && strings.Contains(err.Error(), "built without") {
			skip.Because(t, err)
		}
		rig.Open = func() (runtime.Engine, error) { return open() }
		rig.Close = func(e runtime.Engine) { e.(*podman.Engine).Close() }
		enginetest.Run(t, rig)
	})
	t.Run("podman's Docker API", func(t *testing.T) {
		rig, m := podmanRig(t, 5)
		throughDocker(&rig, m.PodmanSocket)
		enginetest.Run(t, rig)
	})
}

// A machine's crash removes the cgroups of its containers.
func TestEngineCgroupsEndWithMachine(t *testing.T) {
	area.In(t, area.Engines)
	t.Parallel()
	_, m := podmanRig(t, 0)
	id := good(t, m.Podman("run", "-d", "--network", "none", lab.ImageName))
	groups := func() []string {
		v1, _ := filepath.Glob("/sys/fs/cgroup/*/libpod_parent/libpod-" + id)
		v2, _ := filepath.Glob("/sys/fs/cgroup/libpod_parent/libpod-" + id)
		return append(v1, v2...)
	}
	before := groups()
	must(t, m.Crash())
	if after := groups(); len(before) == 0 || len(after) > 0 {
		t.Errorf("the container had the cgroups %v and left %v, want some and then none", before, after)
	}
}

func engineRig(m *lab.Machine, command string, crowd int) enginetest.Rig {
	host := func(argv ...string) (string, error) {
		r := m.Run(argv...)
		out := strings.TrimSpace(r.Stdout)
		if r.Err != nil || r.RC != 0 {
			return out, fmt.Errorf("%v", r)
		}
		return out, nil
	}
	return enginetest.Rig{
		Command: command, Image: lab.ImageName, Crowd: crowd, Host: host,
		Network: func(name string) ([]string, error) {
			_, err := host(command, "network", "create", name)
			return []string{"--net", name, "--network-alias", "al"}, err
		},
	}
}

// podmanRig returns a rig for Podman. The caller must set Open and Close.
func podmanRig(t *testing.T, crowd int) (enginetest.Rig, *lab.Machine) {
	t.Helper()
	needs(t, "podman", "runc", "busybox")
	m := machines(t, 1)[0]
	must(t, m.StartPodman(), m.Import("podman", lab.ImageName, `CMD ["sh","-c","sleep 1000"]`))
	rig := engineRig(m, "podman", crowd)
	rig.Pods = true
	rig.Start, rig.Stop, rig.Crash, rig.Pause = m.StartPodman, m.StopPodman, m.KillPodman, m.PausePodman
	return rig, m
}

// throughDocker makes the rig use the Docker client.
func throughDocker(rig *enginetest.Rig, socket func() string) {
	name := rig.Command
	rig.Open = func() (runtime.Engine, error) { return docker.Open(name, "unix://"+socket()) }
	rig.Close = func(e runtime.Engine) { e.(*docker.Engine).Close() }
}
