package netavark

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// defaultStateDir is where root's netavark keeps its state.
const defaultStateDir = "/run/containers/networks"

// NamesDir returns the directory in which this user's netavark by default lists the names of its bridge networks for aardvark-dns.
func NamesDir(rootless bool) string {
	dir := defaultStateDir
	if rootless {
		dir = filepath.Join(cmp.Or(os.Getenv("XDG_RUNTIME_DIR"), fmt.Sprintf("/run/user/%d", os.Geteuid())), "containers/networks")
	}
	return filepath.Join(dir, "aardvark-dns")
}

// Names returns the names in such a directory, in lower case, by container ID and network. It skips what it cannot read.
//
// Each network has a file. After the server's own line, each line has a container's ID, its IPv4 addresses, its IPv6 addresses and its
// names, separated by single spaces.
func Names(dir string) map[string]map[string][]string {
	all := map[string]map[string][]string{}
	files, _ := os.ReadDir(dir)
	for _, f := range files {
		text, _ := os.ReadFile(filepath.Join(dir, f.Name()))
		for line := range strings.Lines(string(text)) {
			fields := strings.Split(strings.TrimSpace(line), " ")
			if len(fields) < 4 {
				continue
			}
			if all[fields[0]] == nil {
				all[fields[0]] = map[string][]string{}
			}
			all[fields[0]][f.Name()] = strings.Split(strings.ToLower(fields[3]), ",")
		}
	}
	return all
}
