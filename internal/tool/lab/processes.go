package lab

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/proc"
)

const (
	signalTimeout = 10 * time.Second // for a process in an uninterruptible system call
	signalPoll    = time.Millisecond
	endPoll       = 20 * time.Millisecond
)

// setMark gives this process and its future children a node's mark, which is the inode number of the node's UTS namespace.
//
// A process can leave every namespace but that of PIDs, which nodes share so that a test can signal their programs. An ordinary user may
// have no cgroup. The mark is therefore the soft value of RLIMIT_LOCKS, which is inherited, shows in /proc, and limits nothing since Linux 2.4.
func setMark(mark uint64) error {
	var limit unix.Rlimit
	_ = unix.Getrlimit(unix.RLIMIT_LOCKS, &limit) // the arguments are valid
	limit.Cur = mark
	return unix.Setrlimit(unix.RLIMIT_LOCKS, &limit)
}

// markOf returns the mark of the process with a directory in /proc, or 0.
func markOf(dir proc.Dir) (mark uint64) {
	_, rest, _ := strings.Cut(dir.Text("limits"), "Max file locks")
	_, _ = fmt.Sscan(rest, &mark) // it may be "unlimited"
	return mark
}

// inode returns the number of a namespace in /proc, or 0.
func inode(path string) uint64 {
	var st unix.Stat_t
	_ = unix.Stat(path, &st) // the process may have ended
	return st.Ino
}

// processesOf returns the directories in /proc of each node's living processes. A process belongs to the node whose mark it has. One that
// has lost its mark, as by a login or in a lab within the lab, belongs to the node whose network or UTS namespace it shares, or else to that
// of its parent.
func processesOf(nodes []*node) map[*node][]proc.Dir {
	owners := map[uint64]*node{}
	for _, n := range nodes {
		owners[n.mark], owners[n.net] = n, n
	}
	self, _ := filepath.EvalSymlinks("/proc/self") // it has the mark of the node in which it last started a program
	known := map[proc.Dir]*node{proc.Dir(self): nil, proc.Of(0): nil}
	var owner func(dir proc.Dir) *node
	owner = func(dir proc.Dir) *node {
		n, ok := known[dir]
		if !ok {
			known[dir] = nil // ends a cycle of reused PIDs
			if n = cmp.Or(owners[markOf(dir)], owners[inode(dir.Path("ns/net"))], owners[inode(dir.Path("ns/uts"))]); n == nil {
				n = owner(proc.Of(dir.Stat().Parent))
			}
			known[dir] = n
		}
		return n
	}
	found := map[*node][]proc.Dir{}
	for _, dir := range proc.All() {
		if n := owner(dir); n != nil && !obeys(dir, unix.SIGKILL) {
			found[n] = append(found[n], dir)
		}
	}
	return found
}

// processesIn returns the directories of the processes of some nodes.
func (s *server) processesIn(nodes []*node) (dirs []proc.Dir) {
	all := processesOf(s.nodes)
	for _, n := range nodes {
		dirs = append(dirs, all[n]...)
	}
	return dirs
}

// awaitEnd waits for the processes of nodes to end, but no longer than signalTimeout. It reports whether they have.
func (s *server) awaitEnd(nodes []*node) bool {
	for start := time.Now(); len(s.processesIn(nodes)) > 0; time.Sleep(endPoll) {
		if time.Since(start) >= signalTimeout {
			return false
		}
	}
	return true
}

// signalAll sends a signal to the processes of nodes. For SIGKILL and SIGSTOP it waits until that has taken effect, and repeats the search
// for processes that were forked meanwhile.
func (s *server) signalAll(nodes []*node, sig unix.Signal) error {
	var pending []proc.Dir
	for start := time.Now(); ; time.Sleep(signalPoll) {
		pending = append(pending, s.processesIn(nodes)...)
		slices.Sort(pending)
		pending = slices.DeleteFunc(slices.Compact(pending), func(dir proc.Dir) bool { return obeys(dir, sig) })
		for _, dir := range pending {
			send(dir, sig)
		}
		switch {
		case len(pending) == 0 || sig != unix.SIGKILL && sig != unix.SIGSTOP:
			return nil
		case time.Since(start) > signalTimeout:
			return fmt.Errorf("process %d has not reacted to %s for %v; it may wait for a disk", pending[0].PID(), unix.SignalName(sig), signalTimeout)
		}
	}
}

// send signals a process by its directory. The number in the name is no PID of the lab if the lab could not mount its own /proc.
func send(dir proc.Dir, sig unix.Signal) {
	if f, err := os.Open(string(dir)); err == nil {
		_ = unix.PidfdSendSignal(int(f.Fd()), sig, nil, 0) // it may have just ended
		f.Close()
	}
}

// obeys reports whether all threads of a process are dead or, for SIGSTOP, stopped. A dying process leaves its namespaces before it has
// closed its sockets, so only this shows that its ports are free.
func obeys(dir proc.Dir, sig unix.Signal) bool {
	states := map[unix.Signal]string{unix.SIGKILL: "ZX", unix.SIGSTOP: "ZXTt"}[sig]
	return !slices.ContainsFunc(dir.Threads(), func(thread proc.Dir) bool {
		state := thread.Stat().State
		return state != "" && !strings.Contains(states, state)
	})
}
