package firewall

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
)

// ForeignRules describes packet filter rules in a container's namespace that are not weave's. It returns "" if there are none. Only the
// shortcuts of rootless containers need it.
func ForeignRules(ns *netns.NS) (string, error) {
	conn, err := nft.Open(ns)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	tables, err := conn.Tables(nft.FamilyAny)
	if err != nil {
		return "", err
	}
	for _, t := range tables {
		if t.Name != filterTable.Name && t.Name != namesTable.Name {
			return "nftables has a table " + t.Name, nil
		}
	}
	for _, l := range legacies {
		var used bool
		if err := ns.Do(func() (err error) { used, err = l.used(); return err }); err != nil {
			return "", err
		}
		if used {
			return "those of " + l.command, nil
		}
	}
	return "", nil
}

// emptyTable is the number of entries in a table without rules: the ends of three chains and of the table.
const emptyTable = 4

// used reports whether the table filter has rules. If the list of tables is unreadable, the query makes the kernel create an empty table.
func (l legacy) used() (bool, error) {
	names, err := os.ReadFile(l.names)
	if errors.Is(err, fs.ErrNotExist) || err == nil && !slices.Contains(strings.Fields(string(names)), "filter") {
		return false, nil
	}
	fd, info, err := l.open()
	if errors.Is(err, unix.EAFNOSUPPORT) || errors.Is(err, unix.ENOENT) || errors.Is(err, unix.ENOPROTOOPT) { // the kernel lacks it
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer unix.Close(fd)
	return binary.NativeEndian.Uint32(info[tableSize-4:]) > emptyTable, nil
}
