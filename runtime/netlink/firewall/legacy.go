package firewall

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	goruntime "runtime"
	"slices"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/netns"
	"weave.example/weave/runtime/netlink/nft"
	"weave.example/weave/runtime/netlink/queries"
)

// iptables-legacy has its own tables, which nf_tables does not show. A change would mean rewriting a whole table in a race with other
// programs. Weave therefore only checks whether the policy of FORWARD is DROP.
//
// From include/uapi/linux/netfilter_ipv4/ip_tables.h, ip6_tables.h and netfilter/x_tables.h, in the machine's byte order:
//
//	getinfo      name [32] | valid hooks 4 | hook entries 5×4 | underflows 5×4 | number of entries 4 | size 4
//	get_entries  name [32] | size 4 | padding 4 | entries
//	entry        addresses and the like (84 bytes, IPv6: 136) | 4 | offset of the target 2 | …
//	target       size, name, revision: 32 bytes | verdict 4, which is -1 for drop
const (
	soGetInfo, soGetEntries = 64, 65
	nameSize                = 32
	infoSize                = nameSize + 4 + 5*4 + 5*4 + 4 + 4
	hookForward             = 2 // NF_INET_FORWARD
	underflowForward        = nameSize + 4 + 5*4 + hookForward*4
	tableSize               = infoSize - 4
	entriesHead             = nameSize + 8
	targetHead              = 32
	maxLegacyTable          = 64 << 20
)

// legacy describes iptables-legacy for one IP version.
type legacy struct {
	command      string
	names        string // file that lists the tables in use; querying another table would create it
	family       int
	level        int
	targetOffset int // in an entry
}

var legacies = []legacy{
	{"iptables-legacy", "/proc/thread-self/net/ip_tables_names", unix.AF_INET, unix.IPPROTO_IP, 88},
	{"ip6tables-legacy", "/proc/thread-self/net/ip6_tables_names", unix.AF_INET6, unix.IPPROTO_IPV6, 140},
}

// legacyWarnings returns advice for each legacy FORWARD chain that drops by policy.
func (fw *Firewall) legacyWarnings() []string {
	var out []string
	for _, l := range legacies {
		drops := false
		err := fw.ns.Do(func() (err error) {
			drops, err = l.drops()
			return err
		})
		if err != nil {
			fw.log.Debug("cannot read iptables-legacy", "command", l.command, "err", err)
		}
		if drops {
			out = append(out, fmt.Sprintf("the chain FORWARD of %s drops forwarded packets, and weave changes only nftables: "+
				"%[1]s -I FORWARD -i %[2]s -j ACCEPT; %[1]s -I FORWARD -o %[2]s -j ACCEPT", l.command, fw.bridge))
		}
	}
	return out
}

// drops reports whether the policy of the chain FORWARD is DROP.
func (l legacy) drops() (bool, error) {
	names, err := os.ReadFile(l.names)
	if err != nil || !slices.Contains(strings.Fields(string(names)), "filter") {
		return false, nil // the kernel lacks the table, or it is unused
	}
	fd, info, err := l.open()
	if err != nil {
		return false, err
	}
	defer unix.Close(fd)
	size := binary.NativeEndian.Uint32(info[tableSize:])
	if size > maxLegacyTable {
		return false, fmt.Errorf("a table of %d bytes", size)
	}
	entries := make([]byte, entriesHead+int(size))
	copy(entries, "filter")
	binary.NativeEndian.PutUint32(entries[nameSize:], size)
	if err := getsockopt(fd, l.level, soGetEntries, entries); err != nil {
		return false, err
	}
	return l.policyDrops(entries[entriesHead:], binary.NativeEndian.Uint32(info[underflowForward:])), nil
}

// open returns a socket for queries about the table filter, and the table's getinfo structure.
func (l legacy) open() (fd int, info []byte, err error) {
	fd, err = unix.Socket(l.family, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return -1, nil, fmt.Errorf("raw socket: %w", err)
	}
	info = make([]byte, infoSize)
	copy(info, "filter")
	if err := getsockopt(fd, l.level, soGetInfo, info); err != nil {
		unix.Close(fd)
		return -1, nil, err
	}
	return fd, info, nil
}

// policyDrops reports whether the entry at an offset, the last of a chain, drops.
func (l legacy) policyDrops(entries []byte, at uint32) bool {
	if uint64(at)+uint64(l.targetOffset)+2 > uint64(len(entries)) {
		return false
	}
	entry := entries[at:]
	target := int(binary.NativeEndian.Uint16(entry[l.targetOffset:]))
	if target+targetHead+4 > len(entry) {
		return false
	}
	standard := bytes.Trim(entry[target+2:target+targetHead-1], "\x00") // the standard target has no name
	return len(standard) == 0 && int32(binary.NativeEndian.Uint32(entry[target+targetHead:])) == -1
}

func getsockopt(fd, level, name int, value []byte) error {
	size := uint32(len(value))
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), uintptr(level), uintptr(name),
		uintptr(unsafe.Pointer(&value[0])), uintptr(unsafe.Pointer(&size)), 0)
	goruntime.KeepAlive(value)
	if errno != 0 {
		return fmt.Errorf("getsockopt %d: %w", name, errno)
	}
	return nil
}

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
		if t.Name != filterTable.Name && !strings.HasPrefix(t.Name, queries.TablePrefix) {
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
