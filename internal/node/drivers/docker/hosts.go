package docker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/hostsfile"
)

// Docker 28.0 to 29.0 write an IPv4 address from a plugin into /etc/hosts as ::ffff:ADDRESS. They parse every spelling into 16 bytes, so no
// reply avoids that. Only the files in Docker's own directory are corrected, and so never one that a user has mounted.

// keyDataRoot is the state file's key for that directory. After a boot Docker starts containers before it answers requests.
const keyDataRoot = "docker/data-root"

// hostsFiles is the state for correcting containers' hosts files.
type hostsFiles struct {
	editing   sync.Mutex
	rootKnown atomic.Bool // the saved directory is that of the running dockerd

	uncorrected sync.Map // by ID, the endpoints for repairHosts
}

// correctHosts corrects the line for an endpoint's address in the hosts file of its container. If that is not known yet, it tries all files.
func (d *Part) correctHosts(ctx context.Context, endpoint string) {
	p, _ := d.Ports.Endpoint(endpoint)
	if p.Endpoint.Sandbox == "" {
		return
	}
	d.learnDataRoot(ctx)
	if id := d.containerAt(p); id != "" {
		if err := d.editHosts(id, p, hostsfile.Unmap); err != nil {
			d.hosts.uncorrected.Store(endpoint, true)
		}
		return
	}
	all, _ := os.ReadDir(d.containersDir()) // Started tries again
	for _, dir := range all {
		_ = d.editHosts(dir.Name(), p, hostsfile.Unmap)
	}
}

// repairHosts repeats the corrections that have failed, and describes those that still do.
func (d *Part) repairHosts() (problems []string) {
	for endpoint := range d.hosts.uncorrected.Range {
		p, _ := d.Ports.Endpoint(endpoint.(string))
		err := d.editHosts(d.containerAt(p), p, hostsfile.Unmap)
		if err == nil {
			d.hosts.uncorrected.Delete(endpoint)
			continue
		}
		problems = append(problems, fmt.Sprintf("cannot correct /etc/hosts of the container %s, so its host name may give a wrong address: %v", d.containerName(p), err))
	}
	return problems
}

// leaveHosts removes that line, as Docker would when the container leaves the network.
func (d *Part) leaveHosts(endpoint string) {
	p, _ := d.Ports.Endpoint(endpoint)
	if err := d.editHosts(d.containerAt(p), p, hostsfile.RemoveUnmapped); err != nil {
		d.Log.Warn("cannot take an address out of a container's /etc/hosts", "container", d.containerName(p), "err", err)
	}
}

// containerAt returns the ID of a leased port's container, or "".
func (d *Part) containerAt(p ports.Port) string {
	if p.ID != p.Endpoint.ID {
		return p.ID
	}
	if c := d.Records.Preview(p.Endpoint.ID); c != nil {
		return c.ID
	}
	return ""
}

// containerName returns the name of a leased port's container, or else its owner's ID.
func (d *Part) containerName(p ports.Port) string {
	r, _ := d.Records.Get(d.containerAt(p))
	return cmp.Or(r.Name, p.ID)
}

// editHosts applies edit to a container's file for the IPv4 address of p. A daemon that runs in a container does not see the file.
func (d *Part) editHosts(id string, p ports.Port, edit func(path string, a netip.Addr) error) error {
	dir := d.containersDir()
	if dir == "" || !runtime.IsEngineID(id) {
		return nil
	}
	d.hosts.editing.Lock()
	defer d.hosts.editing.Unlock()
	for _, a := range ports.Addrs(p.Endpoint.Addresses) {
		if !a.Is4() {
			continue
		}
		if err := edit(filepath.Join(dir, id, "hosts"), a); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}

// containersDir returns the directory with one for each container, or "" if Docker has never named it.
func (d *Part) containersDir() string {
	var root string
	if text, ok := d.Store.Get(keyDataRoot); !ok || json.Unmarshal(text, &root) != nil || root == "" {
		return ""
	}
	return filepath.Join(root, "containers")
}

// learnDataRoot saves Docker's directory, once for each connection.
func (d *Part) learnDataRoot(ctx context.Context) {
	if d.hosts.rootKnown.Load() || d.engine == nil || !d.engine.Connected() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, previewTimeout)
	defer cancel()
	root, err := d.client.DataRoot(ctx)
	if err != nil {
		d.Log.Debug("cannot find Docker's hosts files; trying again with the next container", "err", err)
		return
	}
	d.Store.KeepJSON(keyDataRoot, root)
	d.hosts.rootKnown.Store(true)
}
