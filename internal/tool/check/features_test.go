package check

import (
	"encoding/json"
	"os"
	"os/exec"
	goruntime "runtime"
	"slices"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"weave.example/weave/internal/testing/skip"
	"weave.example/weave/runtime/netlink"
)

// envLack makes the test binary print the findings about a kernel that lacks a part.
const envLack = "WEAVE_TEST_LACK"

// lack makes the system calls fail that reach a part of the kernel, for the rest of the process's life.
func lack(t *testing.T, part string) {
	const number, argument = 0, 16 // offsets in struct seccomp_data; an argument has 8 bytes
	type field struct{ at, value uint32 }
	socket := func(protocol uint32) []field {
		return []field{{number, unix.SYS_SOCKET}, {argument, unix.AF_NETLINK}, {argument + 2*8, protocol}}
	}
	match := map[string][]field{"bpf": {{number, unix.SYS_BPF}}, "nf_tables": socket(unix.NETLINK_NETFILTER), "xfrm": socket(unix.NETLINK_XFRM)}[part]
	if match == nil {
		return
	}
	var code []unix.SockFilter
	for i, f := range match {
		code = append(code, unix.SockFilter{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: f.at},
			unix.SockFilter{Code: unix.BPF_JMP | unix.BPF_JEQ, K: f.value, Jf: uint8(2*(len(match)-i) - 1)})
	}
	code = append(code, unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ERRNO | uint32(unix.EPROTONOSUPPORT)},
		unix.SockFilter{Code: unix.BPF_RET, K: unix.SECCOMP_RET_ALLOW})
	program := unix.SockFprog{Len: uint16(len(code)), Filter: &code[0]}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, unix.SECCOMP_FILTER_FLAG_TSYNC, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		t.Fatal("install a seccomp filter:", errno)
	}
}

// The main thread stays in its network namespace, which is that of the process.
func init() { goruntime.LockOSThread() }

// findings returns the findings about the kernel from a process that cannot use a part of it.
func findings(t *testing.T, part string) (found []Finding) {
	cmd := exec.Command(os.Args[0], "-test.run=^TestFeatures$")
	cmd.Env = append(os.Environ(), envLack+"="+part)
	out, err := cmd.CombinedOutput()
	if line, _, _ := strings.Cut(string(out), "\n"); err != nil || json.Unmarshal([]byte(line), &found) != nil {
		t.Fatalf("without %s: %v\n%s", part, err, out)
	}
	return found
}

// A missing part of the kernel gives warnings about the features that need it, and about no others.
func TestFeatures(t *testing.T) {
	if part := os.Getenv(envLack); part != "" {
		lack(t, part)
		_ = json.NewEncoder(os.Stdout).Encode(kernel(t.Context(), Options{Root: true}))
		return
	}
	s, err := netlink.NewScratch()
	if err != nil {
		skip.Because(t, "network namespaces need root:", err)
	}
	s.Close()
	whole := findings(t, "nothing")
	t.Logf("this kernel: %q", whole)
	for part, c := range map[string]struct {
		warned []string // topics
		never  string
	}{
		"bpf":       {warned: []string{"flow cache"}},
		"nf_tables": {[]string{"kernel", "interfaces", "guard", "bridge filter", "flow counts", "NAT", "names on docker0", "way out", "outside", pathTopic}, "encrypts it"},
		"xfrm":      {never: "IPsec encrypts it"},
	} {
		found := findings(t, part)
		for _, topic := range c.warned {
			if !slices.ContainsFunc(found, func(f Finding) bool { return f.Level == Warning && f.Topic == topic }) {
				t.Errorf("without %s there is no warning about %q: %q", part, topic, found)
			}
		}
		for _, f := range found {
			expected := slices.Contains(whole, f) || f.Level != Problem && (slices.Contains(c.warned, f.Topic) || f.Topic == pathTopic && c.never != "")
			if !expected || c.never != "" && strings.Contains(f.Text, c.never) || strings.Contains(f.Text, "\n") {
				t.Errorf("without %s: unexpected %q", part, f)
			}
		}
	}
}
