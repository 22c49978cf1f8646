package netlink

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	goruntime "runtime"
	"slices"
	"strings"
	"sync"
	"time"
	"unsafe"

	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
)

// socketTimeout bounds every answer of the kernel.
const socketTimeout = 10 * time.Second

// space is an open network namespace and a netlink socket in it.
type space struct {
	file   *os.File
	id     runtime.Identity
	cookie uint64 // see runtime.Target; 0: the kernel has none
	*vnl.Handle
	packets int       // the socket of send; 0 until it is used first
	asked   sync.Once // whoever uses hasLink first makes its socket
	asker   int       // the socket; 0 or -1 if there is none
	mtu     int       // the network's, for clamp.go; 0: none
	inner   string    // the name of our interface there
	port    string    // and of its other end on the host
}

// openSpace opens the namespace file at path.
func openSpace(path string) (*space, error) {
	file, err := openNamespace(path)
	if err != nil {
		return nil, err
	}
	s := &space{file: file}
	if s.id, err = identify(file); err == nil {
		s.inner, s.port = runtime.Inner, runtime.HostVeth(s.id)
		err = s.run(func() (err error) {
			s.cookie = cookieHere()
			s.Handle, err = vnl.NewHandle(unix.NETLINK_ROUTE)
			return err
		})
	}
	if err == nil {
		err = s.SetSocketTimeout(socketTimeout)
	}
	if err != nil {
		s.close()
		return nil, err
	}
	return s, nil
}

func (s *space) close() {
	if s.Handle != nil {
		s.Handle.Close()
	}
	if s.packets != 0 {
		unix.Close(s.packets)
	}
	if s.asker > 0 {
		unix.Close(s.asker)
	}
	s.file.Close()
}

// run calls fn on a thread that is in the namespace.
func (s *space) run(fn func() error) error {
	done := make(chan error, 1)
	go func() {
		goruntime.LockOSThread()
		err, back := s.visit(fn)
		if back {
			goruntime.UnlockOSThread()
		}
		done <- err // a thread still locked dies with this goroutine
	}()
	return <-done
}

// visit reports fn's error and whether the thread is where it was before.
func (s *space) visit(fn func() error) (err error, back bool) {
	own, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return fmt.Errorf("open own network namespace: %w", err), true
	}
	defer own.Close()
	if err := unix.Setns(int(s.file.Fd()), unix.CLONE_NEWNET); err != nil {
		return fmt.Errorf("enter network namespace %s: %w", s.file.Name(), err), true
	}
	err = fn()
	return err, unix.Setns(int(own.Fd()), unix.CLONE_NEWNET) == nil
}

// sysctl writes one of the namespace's sysctls; key is its path below /proc/sys.
func (s *space) sysctl(key, value string) error {
	return s.run(func() error {
		f, err := os.OpenFile("/proc/sys/"+key, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = f.WriteString(value)
		return err
	})
}

// readSysctl reads one of the namespace's sysctls.
func (s *space) readSysctl(key string) (string, error) {
	var value []byte
	err := s.run(func() (err error) {
		value, err = os.ReadFile("/proc/sys/" + key)
		return err
	})
	return strings.TrimSpace(string(value)), err
}

// send sends one Ethernet frame out of an interface of the namespace. One goroutine may do so at a time. The socket is kept: to
// close one takes the kernel some 10 ms (packet_release waits for an RCU grace period).
func (s *space) send(index int, frame []byte) error {
	if s.packets == 0 {
		err := s.run(func() (err error) {
			s.packets, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC, 0)
			return err
		})
		if err != nil {
			s.packets = 0
			return fmt.Errorf("packet socket: %w", err)
		}
	}
	if err := unix.Sendto(s.packets, frame, 0, &unix.SockaddrLinklayer{Ifindex: index}); err != nil {
		return fmt.Errorf("send: %w", err)
	}
	return nil
}

// hasLink tells whether there is an interface of that name. It is asked all the time, so Go's scheduler is not told of the system call, see
// package ticker.
func (s *space) hasLink(name string) bool {
	s.asked.Do(func() {
		_ = s.run(func() (err error) {
			s.asker, err = unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
			return err
		})
	})
	var request [40]byte // struct ifreq, netdevice(7)
	if s.asker <= 0 || len(name) >= unix.IFNAMSIZ {
		return false
	}
	copy(request[:], name)
	_, _, errno := unix.RawSyscall(unix.SYS_IOCTL, uintptr(s.asker), unix.SIOCGIFINDEX, uintptr(unsafe.Pointer(&request[0])))
	return errno == 0
}

// openNamespace opens path if it is a network namespace. Without O_NONBLOCK a path to a pipe would hang.
func openNamespace(path string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	kind, err := unix.IoctlRetInt(int(file.Fd()), unix.NS_GET_NSTYPE)
	if err != nil || kind != unix.CLONE_NEWNET {
		file.Close()
		return nil, fmt.Errorf("%s is not a network namespace", path)
	}
	return file, nil
}

func identify(file *os.File) (runtime.Identity, error) {
	var st unix.Stat_t
	if err := unix.Fstat(int(file.Fd()), &st); err != nil {
		return runtime.Identity{}, fmt.Errorf("identify %s: %w", file.Name(), err)
	}
	return runtime.Identity{Dev: uint64(st.Dev), Inode: st.Ino}, nil
}

// cookieHere is the cookie of the calling thread's namespace; 0 where the kernel has none.
func cookieHere() uint64 {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)
	cookie, err := unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	if err != nil {
		return 0
	}
	return cookie
}

// Resolve finds the namespace that text names: a path, a name under /run/netns, or a pid. One that does not exist is
// ErrNoTarget. It needs no rights but those to look at the namespace; who may not enter it does not learn its cookie.
func Resolve(text string) (runtime.Target, error) {
	t, err := runtime.ParseTarget(text)
	if err != nil {
		return t, err
	}
	file, err := openNamespace(t.Path)
	if t.Kind == runtime.ByName && errors.Is(err, fs.ErrNotExist) {
		if other, otherErr := openNamespace("/var" + t.Path); otherErr == nil {
			file, err, t.Path = other, nil, "/var"+t.Path
		}
	}
	if err != nil {
		return t, explain(t, err)
	}
	defer file.Close()
	if t.ID, err = identify(file); err == nil {
		_ = (&space{file: file}).run(func() error { t.Cookie = cookieHere(); return nil })
	}
	return t, err
}

// explain says what an operator can do about a target that cannot be opened.
func explain(t runtime.Target, err error) error {
	missing := errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ESRCH)
	switch {
	case missing && t.Kind == runtime.ByPID:
		return fmt.Errorf("%w: process %s does not exist", ErrNoTarget, t.Text)
	case missing && t.Kind == runtime.ByName:
		return fmt.Errorf("%w: no network namespace %q in /run/netns (see: ip netns list); a path or a pid will do as well",
			ErrNoTarget, t.Text)
	case missing:
		return fmt.Errorf("%w: %s does not exist", ErrNoTarget, t.Path)
	case errors.Is(err, fs.ErrPermission):
		return fmt.Errorf("open the network namespace of %s: %w (the daemon needs the rights of the namespace's owner)", t.Text, err)
	case strings.Contains(err.Error(), "not a network namespace"):
		return fmt.Errorf("%w: %w; give a file such as /proc/PID/ns/net or /run/netns/NAME", ErrNoTarget, err)
	}
	return fmt.Errorf("open the network namespace of %s: %w", t.Text, err)
}

// Deserted reports whether a namespace that was named by a process has no process left. It may still exist: a descriptor or a closing socket
// keeps it, with its interfaces. Only processes that the caller may inspect count.
func Deserted(t runtime.Target) bool {
	inhabits := func(dir string) bool {
		var st unix.Stat_t
		return unix.Stat(dir+"/ns/net", &st) == nil && (runtime.Identity{Dev: uint64(st.Dev), Inode: st.Ino}) == t.ID
	}
	if t.Kind != runtime.ByPID || inhabits("/proc/"+t.Text) {
		return false
	}
	threads, _ := filepath.Glob("/proc/" + t.Text + "/task/*") // a process may outlive its first thread
	all, _ := filepath.Glob("/proc/[0-9]*")
	return len(all) > 0 && !slices.ContainsFunc(append(threads, all...), inhabits)
}
