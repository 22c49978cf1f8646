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
	old, _ := textfile.Decode(was) // a comment in an unknown encoding must not prevent the update
	text, err := h.Merge(old)
	if err != nil || text == string(was) {
		return err
	}
	return textfile.Overwrite(path, string(was), text)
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

// maxStall is the longest time that stall blocks a writer.
const maxStall = time.Second

// stall blocks any process that opens the file for writing until resume is called. It uses a file lease (fcntl(2)) and has no effect if the
// kernel refuses the lease.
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
			time.AfterFunc(maxStall, func() { f.Close() })
		}
	}()
	return func() {
		signal.Stop(waits)
		close(waits)
		f.Close()
	}
}
