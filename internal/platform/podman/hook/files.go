package hook

import (
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/textfile"
	"weave.example/weave/runtime"
)

// writeResolvConf adds weave's settings to a container's resolv.conf. later is true if the engine has yet to write the file, as Podman does
// from 4.4 on.
func writeResolvConf(h runtime.Hook, r runtime.Resolver) (later bool, err error) {
	path := h.Container.ResolvPath
	if path == "" {
		return false, writeInRoot(h.Root, "etc/resolv.conf", r)
	}
	was, err := os.ReadFile(path)
	old := textfile.Lenient(was)
	if err != nil || strings.TrimSpace(old) == "" {
		return err == nil, err
	}
	return false, textfile.Overwrite(path, string(was), r.Merge(old))
}

// resolverOf returns the settings for a container's resolv.conf. Without a Domain the file stays unchanged.
func resolverOf(req api.HookRequest, reply api.HookReply) (runtime.Hook, runtime.Resolver, error) {
	r := runtime.Resolver{Domain: reply.Domain}
	h, err := Parse(req)
	if err == nil && reply.NameServer != "" {
		r.Server, err = netip.ParseAddr(reply.NameServer)
	}
	return h, r, err
}

// writeInRoot writes a file in the container's root. It is used for a container without another network, for which the engine provides no
// resolv.conf. Symbolic links in the image cannot lead outside dir.
func writeInRoot(dir, path string, r runtime.Resolver) error {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	was, err := root.ReadFile(path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	old := textfile.Lenient(was)
	f, err := root.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(textfile.Rewrite(f, string(was), r.Merge(old)), f.Close())
}

// hostsOf returns the path of a container's /etc/hosts and the entries for it. The path is "" if there are none, or if the user mounted the
// file.
func hostsOf(h runtime.Hook, reply api.HookReply) (path string, _ runtime.Hosts) {
	c := h.Container
	if len(reply.Addresses) > 0 && c.Hostname != "" && strings.HasSuffix(c.HostsPath, "/userdata/hosts") {
		path = c.HostsPath
	}
	return path, runtime.Hosts{Hostname: c.Hostname, Addresses: reply.Addresses}
}
