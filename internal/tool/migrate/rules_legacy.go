package migrate

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/xtables"
)

// iptables-legacy replaces a table as a whole; package xtables describes its layout.
// The structures are those of include/uapi/linux/netfilter_ipv4/ip_tables.h.
type (
	legacyReplace struct { // ipt_replace
		Name                 [32]byte
		Hooks, Entries, Size uint32
		Starts, Policies     [5]uint32
		OldEntries           uint32
		OldCounters          uint64 // a pointer
	}
	legacyList struct { // xt_counters_info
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
	iptSetReplace, iptAddCounters = 64, 65

	legacyAccept = ^uint32(1)
)

var legacyHooks = [5]string{"PREROUTING", "INPUT", "FORWARD", "OUTPUT", "POSTROUTING"}

// legacyTable is a parsed table. It has one rule for each entry.
type legacyTable struct {
	iptTable
	info    xtables.Info
	entries []legacyEntry
	drops   map[string]bool // the chains with the policy DROP
}

type legacyEntry struct {
	xtables.Entry
	head   legacyHead
	offset uint32
}

// jump returns the offset at which the entry continues, if it has one. An entry without a target jumps to the next.
func (e legacyEntry) jump() (offset uint32, ok bool) {
	if e.Verdict() == nil {
		return 0, false
	}
	offset = binary.NativeEndian.Uint32(e.Verdict())
	return offset, int32(offset) >= 0
}

// pruneLegacy implements pruneTables for one table of iptables-legacy.
func pruneLegacy(table string, choose func(iptTable) iptRemoval) error {
	if inUse, err := xtables.IPv4.Tables(); !slices.Contains(inUse, table) { // a query would create it
		return err
	}
	lock, err := lockXtables()
	if err != nil {
		return err
	}
	defer lock.Close()
	info, err := xtables.IPv4.Info(table)
	if err != nil {
		return fmt.Errorf("read: %w", err)
	}
	data, err := xtables.IPv4.Read(info)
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
	fd, err := xtables.IPv4.Socket()
	if err != nil {
		return err
	}
	defer unix.Close(fd)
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

// parseLegacy parses the entries of a table. The result refers to data.
func parseLegacy(info xtables.Info, data []byte) (*legacyTable, error) {
	t := &legacyTable{info: info, drops: map[string]bool{}}
	chain, starts := "", map[uint32]string{}
	for at := uint32(0); int(at) < len(data); {
		e, r, ok := parseLegacyEntry(data[at:])
		if !ok {
			return nil, fmt.Errorf("malformed entry at offset %d", at)
		}
		e.offset, at = at, at+uint32(len(e.Data))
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
	e.Entry, ok = xtables.IPv4.Parse(data)
	if _, err := binary.Decode(data, binary.NativeEndian, h); err != nil || !ok {
		return e, r, false
	}
	not := func(bit uint8) string { return iptNot(h.Negated&bit != 0) } // IPT_INV_*
	r.in, r.out = not(0x01)+unix.ByteSliceToString(h.In[:]), not(0x02)+unix.ByteSliceToString(h.Out[:])
	r.src, r.dst = not(0x08)+iptSubnet(h.Src[:], h.SrcMask[:]), not(0x10)+iptSubnet(h.Dst[:], h.DstMask[:])
	if h.Proto != 0 {
		r.proto = fmt.Sprint(not(0x40), h.Proto)
	}
	if h.Flags&1 != 0 {
		r.others = "fragment"
	}
	for _, m := range e.Matches {
		r.addMatch(m.Name, m.Info)
	}
	r.setTarget(e.Target.Name, e.Target.Info)
	if r.target == "ERROR" {
		r.chain = unix.ByteSliceToString(e.Target.Info)
	} else if e.Verdict() != nil {
		r.target = iptVerdicts[^binary.NativeEndian.Uint32(e.Verdict())]
	}
	return e, r, true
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
			head.Size += uint32(len(e.Data))
		}
	}
	for _, i := range kept {
		e := t.entries[i]
		if to, ok := e.jump(); ok {
			binary.NativeEndian.PutUint32(e.Verdict(), moved[to])
		}
		data = append(data, e.Data...)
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
	if !t.drops[r.chain] || e.Verdict() == nil {
		return false
	}
	if r == iptPolicyDrop {
		e.head.In, e.head.InMask = e.head.Out, e.head.OutMask
		copy(e.Data, legacyBytes(e.head))
		binary.NativeEndian.PutUint32(e.Verdict(), legacyAccept)
		return true
	}
	return r.target == "ACCEPT"
}
