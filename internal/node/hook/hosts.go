package hook

import (
	"os"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/textfile"
	"weave.example/weave/runtime"
)

// WriteHosts merges h into a container's /etc/hosts. It keeps the file's inode, which the container has mounted.
func WriteHosts(path string, h runtime.Hosts) error {
	was, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	old, _ := textfile.Decode(was) // a comment in another encoding is no reason not to write it
	text, err := h.Merge(old)
	if err != nil || text == string(was) {
		return err
	}
	return textfile.Overwrite(path, string(was), text)
}

// hostsOf returns a container's /etc/hosts and what that is to say. The path is "" if there is nothing to say, or if the user mounted the file.
func hostsOf(h runtime.Hook, reply api.HookReply) (path string, _ runtime.Hosts) {
	c := h.Container
	if len(reply.Addresses) > 0 && c.Hostname != "" && strings.HasSuffix(c.HostsPath, "/userdata/hosts") {
		path = c.HostsPath
	}
	return path, runtime.Hosts{Hostname: c.Hostname, Addresses: reply.Addresses}
}
