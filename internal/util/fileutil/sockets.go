package fileutil

import (
	"os"
	"path/filepath"
	"strings"
)

// SocketDirs returns the directories in which a unix socket with the given name listens, in this network namespace.
func SocketDirs(name string) []string {
	sockets, _ := os.ReadFile("/proc/net/unix") // without it no socket is found
	return listening(string(sockets), name)
}

// listening returns the directories that contain a listening socket with the given name. sockets is the text of /proc/net/unix; see
// proc_pid_net(5).
func listening(sockets, name string) []string {
	const acceptsConnections = "00010000" // the flag __SO_ACCEPTCON
	var dirs []string
	for line := range strings.Lines(sockets) {
		fields := strings.SplitN(strings.TrimSpace(line), " ", 4)
		at := strings.IndexByte(line, '/')
		if len(fields) < 4 || at < 0 || !strings.HasPrefix(fields[3], acceptsConnections) {
			continue
		}
		if path := strings.TrimSuffix(line[at:], "\n"); filepath.Base(path) == name {
			dirs = append(dirs, filepath.Dir(path))
		}
	}
	return dirs
}
