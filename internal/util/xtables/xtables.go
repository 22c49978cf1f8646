package xtables

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"
)

// A Family is iptables-legacy for one IP version.
type Family struct {
	Command       string
	names         string // the file that lists the tables in use
	domain, level int
	offsets       int // where an entry has the offsets of its target and its end
	head          int // the size of an entry before its matches
}

// The families.
var (
	IPv4     = Family{"iptables-legacy", "ip_tables_names", unix.AF_INET, unix.IPPROTO_IP, 88, 112}
	IPv6     = Family{"ip6tables-legacy", "ip6_tables_names", unix.AF_INET6, unix.IPPROTO_IPV6, 140, 168}
	Families = []Family{IPv4, IPv6}
)

const getInfo, getEntries = 64, 65

// Tables lists the tables in use. A kernel without the family has none.
func (f Family) Tables() ([]string, error) {
	text, err := os.ReadFile("/proc/thread-self/net/" + f.names)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	return strings.Fields(string(text)), err
}

// Info describes a table. It is struct ipt_getinfo.
type Info struct {
	Name             [32]byte
	Hooks            uint32
	Starts, Policies [5]uint32 // offsets, by hook
	Entries, Size    uint32
}

// Info describes a table. The kernel creates one that is not in use.
func (f Family) Info(table string) (info Info, err error) {
	copy(info.Name[:], table)
	err = f.get(getInfo, unsafe.Pointer(&info), uint32(unsafe.Sizeof(info)))
	return info, err
}

// Read returns the entries of a table. It fails with EAGAIN if their size has changed since Info.
func (f Family) Read(info Info) ([]byte, error) {
	const head = 40 // struct ipt_get_entries: name, size and padding
	data := make([]byte, head+int(info.Size))
	copy(data, info.Name[:])
	binary.NativeEndian.PutUint32(data[len(info.Name):], info.Size)
	return data[head:], f.get(getEntries, unsafe.Pointer(&data[0]), uint32(len(data)))
}

// Socket opens a socket whose options read and replace tables.
func (f Family) Socket() (int, error) {
	fd, err := unix.Socket(f.domain, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_RAW)
	if err != nil {
		return -1, fmt.Errorf("raw socket: %w", err)
	}
	return fd, nil
}

func (f Family) get(option uintptr, value unsafe.Pointer, size uint32) error {
	fd, err := f.Socket()
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	_, _, errno := unix.Syscall6(unix.SYS_GETSOCKOPT, uintptr(fd), uintptr(f.level), option, uintptr(value), uintptr(unsafe.Pointer(&size)), 0)
	if errno != 0 {
		return fmt.Errorf("getsockopt %d: %w", option, errno)
	}
	return nil
}

// An Entry is a rule, a policy or the head of a chain.
type Entry struct {
	Data    []byte // the whole entry
	Matches []Extension
	Target  Extension
}

// An Extension is a match or a target. The standard target has no name.
type Extension struct {
	Name string
	Info []byte
}

// Parse parses the first entry of data, to which the result refers. It reports false for a malformed entry.
func (f Family) Parse(data []byte) (e Entry, ok bool) {
	const extensionHead = 32 // size, name and revision
	if len(data) < f.head {
		return e, false
	}
	number := func(at int) int { return int(binary.NativeEndian.Uint16(data[at:])) }
	end := number(f.offsets + 2)
	for at := f.head; at+extensionHead <= end && end <= len(data); {
		size := number(at)
		if size < extensionHead || at+size > end {
			break
		}
		x := Extension{unix.ByteSliceToString(data[at+2 : at+extensionHead-1]), data[at+extensionHead : at+size]}
		if at == number(f.offsets) {
			return Entry{data[:end], e.Matches, x}, true
		}
		e.Matches = append(e.Matches, x)
		at += size
	}
	return e, false
}

// Verdict returns the four bytes of the standard target, or nil for another one. They hold an offset, or the complement of a verdict.
func (e Entry) Verdict() []byte {
	if e.Target.Name != "" || len(e.Target.Info) < 4 {
		return nil
	}
	return e.Target.Info[:4]
}

// Drops reports whether the target is DROP.
func (e Entry) Drops() bool { return string(e.Verdict()) == "\xff\xff\xff\xff" }
