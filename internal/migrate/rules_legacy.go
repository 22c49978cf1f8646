package migrate

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// iptables-legacy reads and replaces a table as a whole. A table is a list of entries, and a jump is an offset in it. A built-in chain ends
// with an entry for its policy. Other chains begin with an entry whose target ERROR holds their name, and one more of those ends the table.
// The structures are those of include/uapi/linux/netfilter_ipv4/ip_tables.h.
type (
	legacyInfo struct { // ipt_getinfo
		Name             [32]byte
		Hooks            uint32
		Starts, Policies [5]uint32
		Entries, Size    uint32
	}
	legacyReplace struct { // ipt_replace
		Name                 [32]byte
		Hooks, Entries, Size uint32
		Starts, Policies     [5]uint32
		OldEntries           uint32
		OldCounters          uint64 // a pointer
	}
	legacyList struct { // ipt_get_entries and xt_counters_info
		Name      [32]byte
		Length, _ uint32
	}
	legacyHead struct { // ipt_entry, which the matches and the target follow
		Src, Dst, SrcMask, DstMask [4]byte
		In, Out, InMask, OutMask   [16]byte
		Proto                      uint16
		Flags, Negated             uint8
		_                          uint32
		Target, Size               uint16
		_                          [20]byte
	}
)

const (
	iptGetInfo, iptGetEntries     = 64, 65
	iptSetReplace, iptAddCounters = 64, 65

	legacyHeadSize      = 112
	legacyExtensionSize = 32 // size, name and revision of a match or target
	legacyAccept        = ^uint32(1)
)

var legacyHooks = [5]string{"PREROUTING", "INPUT", "FORWARD", "OUTPUT", "POSTROUTING"}

// legacyTable is a parsed table. It has one rule for each entry.
type legacyTable struct {
	iptTable
	info    legacyInfo
	entries []legacyEntry
	drops   map[string]bool // the chains with the policy DROP
}

type legacyEntry struct {
	head    legacyHead
	offset  uint32
	data    []byte // the whole entry
	verdict []byte // within data; nil unless the target is the standard one
}

// jump returns the offset at which the entry continues, if it has one. An entry without a target jumps to the next.
func (e legacyEntry) jump() (offset uint32, ok bool) {
	if e.verdict == nil {
		return 0, false
	}
	offset = binary.NativeEndian.Uint32(e.verdict)
	return offset, int32(offset) >= 0
}

// pruneLegacy implements pruneTables for one table of iptables-legacy.
func pruneLegacy(table string, choose func(iptTable) iptRemoval) error {
	inUse, err := os.ReadFile("/proc/thread-self/net/ip_tables_names")
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !slices.Contains(strings.Fields(string(inUse)), table) { // a query would create it
		return nil
	}
	lock, err := lockXtables()
	if err != nil {
		return err
	}
	defer lock.Close()
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return fmt.Errorf("raw socket: %w", err)
	}
	defer unix.Close(fd)
	info, data, err := readLegacy(fd, table)
	if err != nil {
		return fmt.Errorf("read: %w", err)
	}
	t, err := parseLegacy(info, data)
	if err != nil || !slices.ContainsFunc(t.chains, isOldChain) {
		return err
	}
	head, data, kept := t.without(choose(t.iptTable))
	if len(kept) == len(t.entries) {
		return nil
	}
	// The new table's counters start at zero. The kernel returns the old ones.
	old := make([][16]byte, head.OldEntries)
	var pin runtime.Pinner
	pin.Pin(&old[0])
	defer pin.Unpin()
	head.OldCounters = uint64(uintptr(unsafe.Pointer(&old[0])))
	if err := unix.SetsockoptString(fd, unix.IPPROTO_IP, iptSetReplace, string(append(legacyBytes(head), data...))); err != nil {
		return fmt.Errorf("replace: %w", err)
	}
	counters := legacyBytes(legacyList{Name: info.Name, Length: head.Entries})
	for _, i := range kept {
		counters = append(counters, old[i][:]...)
	}
	if err := unix.SetsockoptString(fd, unix.IPPROTO_IP, iptAddCounters, string(counters)); err != nil {
		return fmt.Errorf("restore counters: %w", err)
	}
	return nil
}

// lockXtables takes the lock of iptables-legacy. Closing the file releases it.
func lockXtables() (*os.File, error) {
	f, err := os.OpenFile(cmp.Or(os.Getenv("XTABLES_LOCKFILE"), "/run/xtables.lock"), os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	for start := time.Now(); ; time.Sleep(5 * time.Millisecond) {
		if err = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB); err == nil {
			return f, nil
		}
		if err == unix.EWOULDBLOCK {
			if time.Since(start) < 10*time.Second {
				continue
			}
			err = errors.New("another program holds it; try again")
		}
		f.Close()
		return nil, fmt.Errorf("lock %s: %w", f.Name(), err)
	}
}

func legacyBytes(structure any) []byte {
	b, _ := binary.Append(nil, binary.NativeEndian, structure) // its size is fixed
	return b
}

// readLegacy returns the description and the entries of a table.
func readLegacy(fd int, table string) (info legacyInfo, data []byte, err error) {
	get := func(option uintptr, value unsafe.Pointer, size uint32) error {
		_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), unix.IPPROTO_IP, option, uintptr(value), uintptr(unsafe.Pointer(&size)), 0)
		if errno != 0 {
			return errno
		}
		return nil
	}
	copy(info.Name[:], table)
	if err := get(iptGetInfo, unsafe.Pointer(&info), uint32(unsafe.Sizeof(info))); err != nil {
		return info, nil, err
	}
	head := legacyBytes(legacyList{Name: info.Name, Length: info.Size})
	data = append(head, make([]byte, info.Size)...)
	return info, data[len(head):], get(iptGetEntries, unsafe.Pointer(&data[0]), uint32(len(data)))
}

// parseLegacy parses the entries of a table. The result refers to data.
func parseLegacy(info legacyInfo, data []byte) (*legacyTable, error) {
	t := &legacyTable{info: info, drops: map[string]bool{}}
	chain, starts := "", map[uint32]string{}
	for at := uint32(0); int(at) < len(data); {
		e, r, ok := parseLegacyEntry(data[at:])
		if !ok {
			return nil, fmt.Errorf("malformed entry at offset %d", at)
		}
		e.offset, at = at, at+uint32(len(e.data))
		if r.target == "ERROR" {
			chain, starts[at], t.chains = r.chain, r.chain, append(t.chains, r.chain)
		}
		for hook, builtIn := range legacyHooks {
			if info.Hooks>>hook&1 != 0 && info.Starts[hook] == e.offset {
				chain = builtIn
			}
		}
		r.chain, t.drops[chain] = chain, r.target == "DROP" // the last entry is the policy
		t.entries, t.rules = append(t.entries, e), append(t.rules, r)
	}
	for i, e := range t.entries {
		if to, ok := e.jump(); ok {
			t.rules[i].target = starts[to]
		}
	}
	return t, nil
}

// parseLegacyEntry parses the first entry of data. The rule has a chain only if the entry begins one.
func parseLegacyEntry(data []byte) (e legacyEntry, r iptRule, ok bool) {
	h := &e.head
	if _, err := binary.Decode(data, binary.NativeEndian, h); err != nil || h.Size < legacyHeadSize || int(h.Size) > len(data) {
		return e, r, false
	}
	e.data = data[:h.Size]
	not := func(bit uint8) string { return iptNot(h.Negated&bit != 0) } // IPT_INV_*
	r.in, r.out = not(0x01)+unix.ByteSliceToString(h.In[:]), not(0x02)+unix.ByteSliceToString(h.Out[:])
	r.src, r.dst = not(0x08)+iptSubnet(h.Src[:], h.SrcMask[:]), not(0x10)+iptSubnet(h.Dst[:], h.DstMask[:])
	if h.Proto != 0 {
		r.proto = fmt.Sprint(not(0x40), h.Proto)
	}
	if h.Flags&1 != 0 {
		r.others = "fragment"
	}
	for at, size := legacyHeadSize, 0; at+legacyExtensionSize <= len(e.data); at += size {
		if size = int(binary.NativeEndian.Uint16(data[at:])); size < legacyExtensionSize || at+size > len(e.data) {
			break
		}
		kind, info := unix.ByteSliceToString(data[at+2:at+legacyExtensionSize-1]), data[at+legacyExtensionSize:at+size]
		if at != int(h.Target) {
			r.addMatch(kind, info)
			continue
		}
		if r.setTarget(kind, info); kind == "ERROR" {
			r.chain = unix.ByteSliceToString(info)
		} else if kind == "" && len(info) >= 4 {
			e.verdict, r.target = info, iptVerdicts[^binary.NativeEndian.Uint32(info)]
		}
		return e, r, true
	}
	return e, r, false
}

// without returns the table that is left after a removal, and the old indexes of its entries. It invalidates t.
func (t *legacyTable) without(removal iptRemoval) (head legacyReplace, data []byte, kept []int) {
	head = legacyReplace{Name: t.info.Name, Hooks: t.info.Hooks, OldEntries: t.info.Entries}
	moved := map[uint32]uint32{} // a removed entry has the new offset of its successor
	for i, e := range t.entries {
		moved[e.offset] = head.Size
		if !removal.covers(t.rules[i]) || t.keepOpen(e, t.rules[i]) {
			kept = append(kept, i)
			head.Entries++
			head.Size += uint32(len(e.data))
		}
	}
	for _, i := range kept {
		e := t.entries[i]
		if to, ok := e.jump(); ok {
			binary.NativeEndian.PutUint32(e.verdict, moved[to])
		}
		data = append(data, e.data...)
	}
	for hook := range legacyHooks {
		head.Starts[hook], head.Policies[hook] = moved[t.info.Starts[hook]], moved[t.info.Policies[hook]]
	}
	return head, data, kept
}

// keepOpen reports whether a rule of Weave Net must stay because its chain drops by policy: weave adds no rules to iptables-legacy, so
// containers would be cut off. Under network policies only Weave Net's chains accept traffic across the bridge, so keepOpen turns their
// final drop into "-i weave -o weave -j ACCEPT".
func (t *legacyTable) keepOpen(e legacyEntry, r iptRule) bool {
	if !t.drops[r.chain] || e.verdict == nil {
		return false
	}
	if r == iptPolicyDrop {
		e.head.In, e.head.InMask = e.head.Out, e.head.OutMask
		copy(e.data, legacyBytes(e.head))
		binary.NativeEndian.PutUint32(e.verdict, legacyAccept)
		return true
	}
	return r.target == "ACCEPT"
}
