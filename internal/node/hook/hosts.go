package hook

import (
	"os"
	"os/signal"
	"strings"
	"time"

	"golang.org/x/sys/unix"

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

// stallLimit is how long stall keeps a writer waiting at most.
const stallLimit = time.Second

// stall makes a process that opens a file for writing wait until resume is called. It takes a lease (fcntl(2)), and does nothing where the kernel
// grants none.
func stall(path string) (resume func()) {
	f, err := os.Open(path)
	if err != nil {
		return func() {}
	}
	waits := make(chan os.Signal, 1)
	signal.Notify(waits, unix.SIGIO)
	_, _ = unix.FcntlInt(f.Fd(), unix.F_SETLEASE, unix.F_RDLCK)
	go func() {
		if _, ok := <-waits; ok {
			time.AfterFunc(stallLimit, func() { f.Close() })
		}
	}()
	return func() {
		signal.Stop(waits)
		close(waits)
		f.Close()
	}
}
