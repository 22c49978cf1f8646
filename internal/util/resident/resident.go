package resident

import (
	"bufio"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// mapping is one entry of /proc/self/smaps (proc_pid_smaps(5)).
type mapping struct {
	from, to  uintptr
	writable  bool
	file      string
	anonymous int // KiB of private copies of the file's pages
}

// GiveBack returns free heap memory and the executable's clean pages to the operating system.
//
// Most of these pages are needed only at the start: package initialization runs through the whole file, and the kernel maps sixteen pages
// for each one touched. Pages that are still needed are faulted back in from the page cache. A failure is harmless.
func GiveBack() {
	debug.FreeOSMemory()
	for _, m := range programParts() {
		_, _, _ = unix.Syscall(unix.SYS_MADVISE, m.from, m.to-m.from, unix.MADV_DONTNEED)
	}
}

// programParts returns the read-only mappings of the executable that have no modified pages, such as the relocations of a PIE. The result
// is cached, because it does not change and reading it creates garbage.
var programParts = sync.OnceValue(func() []mapping {
	program, err := os.Readlink("/proc/self/exe")
	if err != nil {
		return nil
	}
	return slices.DeleteFunc(mappings(), func(m mapping) bool { return m.file != program || m.writable || m.anonymous > 0 })
})

// mappings returns the mappings of this process, or nil if they cannot be read.
func mappings() []mapping {
	f, err := os.Open("/proc/self/smaps")
	if err != nil {
		return nil
	}
	defer func() { _ = f.Close() }()
	var all []mapping
	for lines := bufio.NewScanner(f); lines.Scan(); {
		all = addMapping(all, lines.Text())
	}
	return all
}

// addMapping parses one line of smaps: the header of a new mapping, or a field of the last one.
func addMapping(all []mapping, line string) []mapping {
	fields := strings.Fields(line)
	if len(fields) >= 5 && strings.Contains(fields[0], "-") {
		from, to, _ := strings.Cut(fields[0], "-")
		m := mapping{from: address(from), to: address(to), writable: strings.Contains(fields[1], "w"), file: strings.Join(fields[5:], " ")}
		return append(all, m)
	}
	if n := len(all); n > 0 && len(fields) > 1 && fields[0] == "Anonymous:" {
		all[n-1].anonymous, _ = strconv.Atoi(fields[1])
	}
	return all
}

func address(hex string) uintptr {
	a, _ := strconv.ParseUint(hex, 16, strconv.IntSize)
	return uintptr(a)
}
