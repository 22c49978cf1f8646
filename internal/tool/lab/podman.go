package lab

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"

	"weave.example/weave/runtime/sandbox"
)

// An image is a mounted image of Podman, with the part of its configuration that a node uses.
type image struct {
	Path                 string // in the holder's mount namespace
	Entrypoint, Cmd, Env []string
	User, WorkingDir     string
	Volumes              map[string]struct{} // by path
}

// An imageSet is the images of a lab.
type imageSet struct {
	Images map[string]*image // by name
	Holder int               // PID of a process in Podman's namespaces

	mounts *os.File // its mount namespace
}

// open opens the holder's mount namespace. /proc must still be the machine's.
func (set *imageSet) open() (err error) {
	if set.Holder != 0 {
		set.mounts, err = os.Open(fmt.Sprintf("/proc/%d/ns/mnt", set.Holder))
	}
	return err
}

// holderScript mounts the images in its arguments, prints their paths and its PID, and unmounts them when its input ends. That also happens
// when the lab is killed.
const holderScript = `trap '[ -z "$mounted" ] || podman image unmount $mounted >/dev/null' EXIT
mounted=
for id; do podman image mount "$id" || exit; mounted="$mounted $id"; done
echo $$
read -r _ || true`

// mountedImages is an imageSet with its holder.
type mountedImages struct {
	imageSet
	user   *os.File // Podman's user namespace, in which the images' owners exist; nil for root
	holder *exec.Cmd
	input  io.Closer
}

// mountImages mounts the images of nodes. It pulls those that Podman does not have.
func mountImages(setups map[string]Setup) (m *mountedImages, err error) {
	m = &mountedImages{Images: map[string]*image{}}
	for _, setup := range setups {
		if setup.Image != "" {
			m.Images[setup.Image] = &image{}
		}
	}
	names := slices.Sorted(maps.Keys(m.Images))
	if len(names) == 0 {
		return m, nil
	}
	if sandbox.Find("podman") != nil {
		return nil, fmt.Errorf("the image %s needs Podman: install it", names[0])
	}
	args := []string{"sh", "-c", holderScript, "weave-lab"}
	for _, name := range names {
		id, err := inspect(name, m.Images[name])
		if err != nil {
			return nil, fmt.Errorf("image %s: %w", name, err)
		}
		args = append(args, id)
	}
	if os.Geteuid() != 0 {
		args = append([]string{"podman", "unshare"}, args...)
	}
	m.holder = exec.Command(args[0], args[1:]...)
	m.holder.Stderr, m.holder.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setsid: true} // Ctrl-C must not keep it from unmounting
	input, errIn := m.holder.StdinPipe()
	output, errOut := m.holder.StdoutPipe()
	if err := errors.Join(errIn, errOut, m.holder.Start()); err != nil {
		return nil, err
	}
	m.input = input
	lines := bufio.NewReader(output)
	for _, name := range names {
		path, _ := lines.ReadString('\n') // the next read fails too
		m.Images[name].Path = strings.TrimSuffix(path, "\n")
	}
	if _, err = fmt.Fscanln(lines, &m.Holder); err != nil {
		err = errors.New("'podman image mount' failed: it needs a local Podman, not a remote one")
	} else if os.Geteuid() != 0 {
		m.user, err = os.Open(fmt.Sprintf("/proc/%d/ns/user", m.Holder))
	}
	if err != nil {
		m.close()
	}
	return m, err
}

func (m *mountedImages) close() {
	if m.holder != nil {
		m.input.Close()
		_ = m.holder.Wait() // it has printed its errors
	}
}

// inspect reads the configuration of an image, and returns its ID.
func inspect(name string, into *image) (id string, err error) {
	ask := func() ([]byte, error) { return exec.Command("podman", "image", "inspect", "--", name).Output() }
	out, err := ask()
	if err != nil {
		pull := exec.Command("podman", "pull", "--", name)
		if pull.Stderr = os.Stderr; pull.Run() != nil {
			return "", errors.New("it is not in 'podman images', and 'podman pull' failed: check its name")
		}
		if out, err = ask(); err != nil {
			return "", fmt.Errorf("podman image inspect: %w", err)
		}
	}
	found := [1]struct {
		ID     string
		Config *image
	}{{Config: into}}
	if err := json.Unmarshal(out, &found); err != nil {
		return "", fmt.Errorf("podman image inspect: %w", err)
	}
	return found[0].ID, nil
}
