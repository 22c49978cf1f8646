package lab

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
)

const containerdSocket = "/run/containerd/containerd.sock"

// StartContainerd starts containerd as configured for a kubelet, and imports the test image. plugins is the directory of the CNI plugins.
func (m *Machine) StartContainerd(plugins string) error {
	config := fmt.Sprintf(`version = 2
root = %q
state = "/run/containerd"
[grpc]
  address = %q
[plugins."io.containerd.grpc.v1.cri"]
  sandbox_image = "docker.io/library/%s:latest"
  restrict_oom_score_adj = true
  [plugins."io.containerd.grpc.v1.cri".cni]
    bin_dir = %q
    conf_dir = "/etc/cni/net.d"
`, m.disk+"/containerd", containerdSocket, ImageName, plugins)
	path := filepath.Join(m.disk, "containerd.toml")
	if err := os.WriteFile(path, []byte(config), 0o644); err != nil {
		return err
	}
	if _, err := m.background("containerd.log", "containerd", "-c", path); err != nil {
		return err
	}
	err := Eventually(engineStart, func() error {
		conn, err := net.Dial("unix", m.ContainerdSocket())
		if err != nil {
			return err
		}
		return conn.Close()
	})
	if err != nil {
		text, _ := os.ReadFile(filepath.Join(m.disk, "containerd.log"))
		return fmt.Errorf("%w\n%s", err, text[max(0, len(text)-4000):])
	}
	image, err := Archive(map[string][]string{"docker.io/library/" + ImageName + ":latest": {"/bin/sh", "-c", "while sleep 1000; do :; done"}})
	if err != nil {
		return err
	}
	if r := m.RunEnv(nil, string(image), "ctr", "-a", containerdSocket, "-n", "k8s.io", "images", "import", "-"); r.RC != 0 || r.Err != nil {
		return fmt.Errorf("%v", r)
	}
	return nil
}

// ContainerdSocket returns the path of containerd's socket as seen from outside the machine.
func (m *Machine) ContainerdSocket() string {
	return fmt.Sprintf("/proc/%d/root%s", m.pid, containerdSocket)
}

// CgroupParent returns the parent cgroup for the machine's containers.
func (m *Machine) CgroupParent() string { return "/" + m.cgroup() }
