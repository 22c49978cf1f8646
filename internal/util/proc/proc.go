package proc

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// Root is the usual mount point of the file system.
const Root = "/proc"

// Dir is the directory of a process or a thread.
type Dir string

// Of returns the directory of a process.
func Of(pid int) Dir { return Dir(Root + "/" + strconv.Itoa(pid)) }

// List returns the processes in the file system at root, in the lexical order of their IDs.
func List(root string) (all []Dir, err error) {
	entries, err := os.ReadDir(root)
	for _, e := range entries {
		if name := e.Name(); name[0] >= '0' && name[0] <= '9' {
			all = append(all, Dir(root+"/"+name))
		}
	}
	return all, err
}

// All returns the processes that the caller can see.
func All() []Dir {
	all, _ := List(Root) // without the file system there are none
	return all
}

// Threads returns the threads of a process.
func (d Dir) Threads() []Dir {
	all, _ := List(d.Path("task")) // a process that has ended has none
	return all
}

// PID returns the ID of the process, in the PID namespace of the file system.
func (d Dir) PID() int {
	pid, _ := strconv.Atoi(filepath.Base(string(d)))
	return pid
}

// Path returns the path of one of the process's files.
func (d Dir) Path(file string) string { return string(d) + "/" + file }

// Text returns the contents of one of the process's files.
func (d Dir) Text(file string) string {
	text, _ := os.ReadFile(d.Path(file))
	return string(text)
}

// Name returns the name of the process's command, which the kernel cuts to 15 bytes.
func (d Dir) Name() string { return strings.TrimSuffix(d.Text("comm"), "\n") }

// Args returns the command line. A zombie has none.
func (d Dir) Args() []string { return d.words("cmdline") }

// Environ returns the environment with which the program was started.
func (d Dir) Environ() []string { return d.words("environ") }

// words returns the NUL-terminated strings of a file.
func (d Dir) words(file string) []string {
	text := d.Text(file)
	if text == "" {
		return nil
	}
	return strings.Split(strings.TrimSuffix(text, "\x00"), "\x00")
}

// Stat holds fields of proc_pid_stat(5).
type Stat struct {
	State     string // one letter, such as T after a stop signal, t in a debugger and Z for a zombie
	Parent    int    // 0 if the parent is outside the PID namespace
	Flags     uint64 // the kernel's PF_ bits
	StartCode uint64 // the address of the program's code
}

// Stat returns the state of the process, or zero if it has ended.
func (d Dir) Stat() (s Stat) {
	text := d.Text("stat")
	var fields [27]string                                                       // numbered as in the manual
	copy(fields[3:], strings.Fields(text[strings.LastIndexByte(text, ')')+1:])) // the name, in parentheses, may contain any character
	s.State = fields[3]
	s.Parent, _ = strconv.Atoi(fields[4])
	s.Flags, _ = strconv.ParseUint(fields[9], 10, 64)
	s.StartCode, _ = strconv.ParseUint(fields[26], 10, 64)
	return s
}
