package hostsfile

import (
	"net/netip"
	"os"
	"slices"
	"strings"

	"weave.example/weave/internal/util/textfile"
)

// mapped precedes an IPv4 address that is written as one of IPv6 (RFC 4291, 2.5.5.2).
const mapped = "::ffff:"

// Unmap corrects Docker's line for a container's own IPv4 address, if that has it as ::ffff:ADDRESS.
func Unmap(path string, a netip.Addr) error {
	return editOwnLine(path, a, func(line string) string { return strings.TrimPrefix(line, mapped) })
}

// RemoveUnmapped removes the line that Unmap has corrected, which Docker no longer recognises.
func RemoveUnmapped(path string, a netip.Addr) error {
	return editOwnLine(path, a, func(line string) string {
		if strings.HasPrefix(line, mapped) {
			return line
		}
		return ""
	})
}

// editOwnLine replaces the last line that has an address before a tab. Docker writes the lines of --add-host first.
func editOwnLine(path string, a netip.Addr, edit func(line string) string) error {
	was, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	lines := slices.Collect(strings.Lines(string(was)))
	for i, line := range slices.Backward(lines) {
		if !strings.HasPrefix(strings.TrimPrefix(line, mapped), a.String()+"\t") {
			continue
		}
		lines[i] = edit(line)
		if lines[i] == line {
			return nil
		}
		return textfile.Overwrite(path, string(was), strings.Join(lines, ""))
	}
	return nil
}
