package lab

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	signalTimeout = 10 * time.Second // for a process in an uninterruptible system call
	signalPoll    = time.Millisecond
)

// processesOf returns the directories in /proc of each node's processes. A process belongs to a node if it shares the node's network or
// UTS namespace. The latter also finds those in a network namespace that the node has created.
func processesOf(nodes []*node) map[*node][]string {
	kinds := namespaceKinds[:2]
	owners := map[uint64]*node{}
	var st unix.Stat_t
	for _, n := range nodes {
		for i := range kinds {
			if unix.Fstat(int(n.namespaces[i].Fd()), &st) == nil {
				owners[st.Ino] = n
			}
		}
	}
	found := map[*node][]string{}
	dirs, _ := filepath.Glob("/proc/[0-9]*") // the pattern is valid
	for _, dir := range dirs {
		for _, kind := range kinds {
			if unix.Stat(dir+"/ns/"+kind, &st) == nil && owners[st.Ino] != nil {
				found[owners[st.Ino]] = append(found[owners[st.Ino]], dir)
				break
			}
		}
	}
	return found
}

// signalAll sends SIGKILL, SIGSTOP or SIGCONT to the processes of nodes, and waits until it has taken effect. It repeats the search for
// processes that were forked meanwhile.
func signalAll(nodes []*node, sig unix.Signal) error {
	var pending []string
	for start := time.Now(); ; time.Sleep(signalPoll) {
		for _, dirs := range processesOf(nodes) {
			pending = append(pending, dirs...)
		}
		slices.Sort(pending)
		pending = slices.DeleteFunc(slices.Compact(pending), func(dir string) bool { return obeys(dir, sig) })
		for _, dir := range pending {
			send(dir, sig)
		}
		switch {
		case len(pending) == 0 || sig == unix.SIGCONT:
			return nil
		case time.Since(start) > signalTimeout:
			return fmt.Errorf("process %s has not reacted to %s for %v; it may wait for a disk", filepath.Base(pending[0]), unix.SignalName(sig), signalTimeout)
		}
	}
}

// send signals a process by its directory. The number in the name is no PID of the lab if the lab could not mount its own /proc.
func send(dir string, sig unix.Signal) {
	if f, err := os.Open(dir); err == nil {
		_ = unix.PidfdSendSignal(int(f.Fd()), sig, nil, 0) // it may have just ended
		f.Close()
	}
}

// obeys reports whether all threads of a process are dead or, for SIGSTOP, stopped. A dying process leaves its namespaces before it has
// closed its sockets, so only this shows that its ports are free.
func obeys(dir string, sig unix.Signal) bool {
	states := map[unix.Signal]string{unix.SIGKILL: "ZX", unix.SIGSTOP: "ZXTt"}[sig]
	threads, _ := filepath.Glob(dir + "/task/*/stat") // the pattern is valid
	return !slices.ContainsFunc(threads, func(path string) bool {
		text, _ := os.ReadFile(path) // "PID (NAME) STATE …"; empty if the thread has ended
		fields := strings.Fields(string(text[bytes.LastIndexByte(text, ')')+1:]))
		return len(fields) > 0 && !strings.Contains(states, fields[0])
	})
}
