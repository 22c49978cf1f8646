package plugin

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netavark"
	"weave.example/weave/runtime/netlink"
)

// outlet is a container's interface for outside traffic. All of the container's networks share it.
type outlet struct {
	Address   netip.Addr
	Namespace string
	Networks  []string // empty if the plugin was interrupted while creating the outlet
}

// outletsFile is stored with netavark's state, which is cleared at a reboot like the containers' namespaces.
const outletsFile = "weave-outlets.json"

// openOutlet creates a container's outlet, unless another of its networks has done so.
func openOutlet(ctx context.Context, req netavark.Request, netns string) error {
	return withOutlets(func(caller netavark.Caller, all outlets, save func() error) error {
		was, known := all[req.Container]
		if known && was.Namespace == netns && len(was.Networks) > 0 {
			if !slices.Contains(was.Networks, req.Network.Name) {
				was.Networks = append(was.Networks, req.Network.Name)
			}
			all[req.Container] = was
			return nil
		}
		if known { // left over: its teardown never ran
			_ = caller.Close(ctx, req, netns, was.Address)
			delete(all, req.Container)
		}
		address, err := all.free(caller.Outlets.Subnet)
		if err != nil {
			return err
		}
		all[req.Container] = outlet{Address: address, Namespace: netns}
		if err := save(); err != nil { // first: after a crash, an unrecorded outlet would keep its address and ports forever
			delete(all, req.Container)
			return err
		}
		err = caller.Open(ctx, req, netns, address)
		if err == nil {
			err = netlink.KeepApart(netns, netavark.OutletInterface, caller.Outlets.Bridge)
		}
		if err != nil {
			undo, cancel := context.WithTimeout(context.WithoutCancel(ctx), undoTimeout)
			defer cancel()
			_ = caller.Close(undo, req, netns, address) // there may be nothing to close
			delete(all, req.Container)
			return err
		}
		all[req.Container] = outlet{address, netns, []string{req.Network.Name}}
		return nil
	})
}

// closeOutlet removes a container's outlet when the container leaves its last network.
func closeOutlet(ctx context.Context, req netavark.Request, netns string) error {
	return withOutlets(func(caller netavark.Caller, all outlets, _ func() error) error {
		was, known := all[req.Container]
		if !known {
			return nil
		}
		was.Networks = slices.DeleteFunc(was.Networks, func(name string) bool { return name == req.Network.Name })
		if all[req.Container] = was; len(was.Networks) > 0 {
			return nil
		}
		delete(all, req.Container)
		return errors.Join(caller.Close(ctx, req, netns, was.Address), netlink.ForgetApart(caller.Outlets.Bridge))
	})
}

// outlets holds the outlets of the host's containers, by container ID.
type outlets map[string]outlet

// free returns an unused address. It skips the host's (the first) and the broadcast address.
func (all outlets) free(subnet netip.Prefix) (netip.Addr, error) {
	taken := map[netip.Addr]bool{}
	for _, o := range all {
		taken[o.Address] = true
	}
	for a := subnet.Addr().Next().Next(); subnet.Contains(a.Next()); a = a.Next() {
		if !taken[a] {
			return a, nil
		}
	}
	return netip.Addr{}, fmt.Errorf("all addresses of %s are in use; each container needs one to reach the outside", subnet)
}

// withOutlets calls change while it holds a lock against other processes. It saves the outlets afterwards; change may call save earlier.
func withOutlets(change func(caller netavark.Caller, all outlets, save func() error) error) error {
	caller, err := netavark.FindCaller()
	if err != nil {
		return err
	}
	dir, err := os.Open(caller.StateDir())
	if err != nil {
		return err
	}
	defer dir.Close()
	if err := unix.Flock(int(dir.Fd()), unix.LOCK_EX); err != nil {
		return fmt.Errorf("lock %s: %w", dir.Name(), err)
	}
	path, all := filepath.Join(dir.Name(), outletsFile), outlets{}
	was, err := os.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if json.Unmarshal(was, &all) != nil { // missing or corrupt; that must not keep containers from stopping
		all = outlets{}
	}
	save := func() error {
		now, _ := json.Marshal(all) // cannot fail
		if string(now) == string(was) {
			return nil
		}
		was = now
		if err := os.WriteFile(path+".new", now, 0o600); err != nil {
			return err
		}
		return os.Rename(path+".new", path)
	}
	return errors.Join(change(caller, all, save), save())
}
