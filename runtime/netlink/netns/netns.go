package netns

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"sync"
	"time"
	"unsafe"

	mnl "github.com/mdlayher/netlink"
	vnl "github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"weave.example/weave/internal/util/thread"
	"weave.example/weave/internal/util/ticker"
	"weave.example/weave/runtime"
)

// SocketTimeout bounds the wait for a reply from the kernel.
const SocketTimeout = 10 * time.Second

// ErrNotNamespace means that a file exists but is not a network namespace.
var ErrNotNamespace = errors.New("not a network namespace")

// NS is an open network namespace with a route netlink socket in it.
type NS struct {
	*vnl.Handle
	ID     runtime.Identity
	Cookie uint64 // see runtime.Target; 0 if the kernel has none

	file      *os.File
	packets   int // packet socket of Send; 0 until first use
	ioctlOnce sync.Once
	ioctlFD   int // socket of HasLink; 0 or -1 if there is none
	countMu   sync.Mutex
	countFile *os.File // see TracksConnections; guarded by countMu
	tracks    bool     // see ExpectTracking; guarded by countMu

	dormantMu sync.RWMutex
	dormant   string // the bridge of SetDormant, or ""; guarded by dormantMu
}

// Open opens the namespace file at path.
func Open(path string) (*NS, error) {
	file, err := openNamespace(path)
	if err != nil {
		return nil, err
	}
	s := &NS{file: file}
	if s.ID, err = identify(file); err == nil {
		err = s.Do(func() (err error) {
			s.Cookie = cookieHere()
			s.Handle, err = vnl.NewHandle(unix.NETLINK_ROUTE)
			return err
		})
	}
	if err == nil {
		err = s.SetSocketTimeout(SocketTimeout)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	return s, nil
}

// New creates a network namespace that lives until Close.
func New() (*NS, error) {
	var s *NS
	err := thread.Run(func() (err error) {
		if err = unix.Unshare(unix.CLONE_NEWNET); err == nil {
			s, err = Open("/proc/thread-self/ns/net")
		}
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("make a network namespace: %w", err)
	}
	return s, nil
}

// Create creates a namespace with IPv4 forwarding off and mounts it at path, so that it outlives the process.
func Create(path string) (*NS, error) {
	file, err := os.OpenFile(path, os.O_CREATE|os.O_RDONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("create its mount point: %w", err)
	}
	_ = file.Close()
	s, err := New()
	if err != nil {
		return nil, err
	}
	_ = s.SetSysctl("net/ipv4/ip_forward", "0") // inherited from the host, but nothing may pass between peers
	if err := unix.Mount(s.Path(), path, "", unix.MS_BIND, ""); err != nil {
		s.Close()
		return nil, fmt.Errorf("mount it at %s: %w", path, err)
	}
	return s, nil
}

// Unmount undoes Create. A missing mount or file is not an error.
func Unmount(path string) error {
	if err := unix.Unmount(path, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); err != nil && !errors.Is(err, unix.EINVAL) && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("unmount %s: %w", path, err)
	}
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// FD returns the descriptor of the namespace file.
func (s *NS) FD() int { return int(s.file.Fd()) }

// Path returns a path by which this process can open the namespace until Close.
func (s *NS) Path() string { return fmt.Sprintf("/proc/self/fd/%d", s.FD()) }

// Close closes the sockets and the namespace file.
func (s *NS) Close() {
	if s.Handle != nil {
		s.Handle.Close()
	}
	if s.packets != 0 {
		go unix.Close(s.packets) // it takes long, see Send
	}
	if s.ioctlFD > 0 {
		unix.Close(s.ioctlFD)
	}
	s.file.Close()
	s.countMu.Lock()
	defer s.countMu.Unlock()
	if s.countFile != nil {
		s.countFile.Close()
		s.countFile = nil
	}
}

// Do calls fn on a thread in the namespace.
func (s *NS) Do(fn func() error) error { return thread.InNetwork(s.file, fn) }

// Dial opens a netlink socket in the namespace. cfg may be nil. Use it instead of Config.NetNS, with which the library panics if the socket
// cannot be created.
func (s *NS) Dial(family int, cfg *mnl.Config) (conn *mnl.Conn, err error) {
	err = s.Do(func() (err error) {
		conn, err = mnl.Dial(family, cfg)
		return err
	})
	return conn, err
}

// openNamespace opens path and checks that it is a network namespace. O_NONBLOCK keeps a path to a FIFO from blocking.
func openNamespace(path string) (*os.File, error) {
	file, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	kind, err := unix.IoctlRetInt(int(file.Fd()), unix.NS_GET_NSTYPE)
	if err != nil || kind != unix.CLONE_NEWNET {
		file.Close()
		return nil, fmt.Errorf("%s is %w", path, ErrNotNamespace)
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

// cookieHere returns the cookie of the calling thread's namespace, or 0 if the kernel has none.
func cookieHere() uint64 {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)
	cookie, _ := unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	return cookie
}

// Identify returns the identity and the cookie of the network namespace at path. The cookie is 0 if the caller may not enter it.
func Identify(path string) (id runtime.Identity, cookie uint64, err error) {
	file, err := openNamespace(path)
	if err != nil {
		return id, 0, err
	}
	defer file.Close()
	if id, err = identify(file); err == nil {
		_ = thread.InNetwork(file, func() error { cookie = cookieHere(); return nil })
	}
	return id, cookie, err
}

// Stat returns the identity of the namespace file at path, of any kind of namespace.
func Stat(path string) (runtime.Identity, error) {
	var st unix.Stat_t
	err := unix.Stat(path, &st)
	return runtime.Identity{Dev: uint64(st.Dev), Inode: st.Ino}, err
}

// SetSysctl writes one of the namespace's sysctls; key is its path below /proc/sys.
func (s *NS) SetSysctl(key, value string) error {
	return s.Do(func() error {
		f, err := os.OpenFile("/proc/sys/"+key, os.O_WRONLY, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = f.WriteString(value)
		return err
	})
}

// Sysctl reads one of the namespace's sysctls.
func (s *NS) Sysctl(key string) (string, error) {
	var value []byte
	err := s.Do(func() (err error) {
		value, err = os.ReadFile("/proc/sys/" + key)
		return err
	})
	return strings.TrimSpace(string(value)), err
}

// trackedPath holds the namespace's number of tracked connections (Documentation/networking/nf_conntrack-sysctl.rst).
const trackedPath = "/proc/sys/net/netfilter/nf_conntrack_count"

// ExpectTracking makes TracksConnections hold before the first connection. It is for callers that have added a NAT rule.
func (s *NS) ExpectTracking() {
	s.countMu.Lock()
	defer s.countMu.Unlock()
	s.tracks = true
}

// TracksConnections reports whether the kernel tracks connections in the namespace. Tracking is on or off for the whole namespace. If it
// is on, the table holds at least the connections between the daemons.
//
// Callers poll it. The file therefore stays open, since entering a namespace takes a thread, and the read bypasses the Go scheduler (see
// package ticker).
func (s *NS) TracksConnections() bool {
	s.countMu.Lock()
	defer s.countMu.Unlock()
	if s.tracks {
		return true
	}
	if s.countFile == nil {
		if ticker.FileAt(trackedPath) == (ticker.File{}) || s.Do(func() (err error) {
			s.countFile, err = os.Open(trackedPath)
			return err
		}) != nil {
			return false
		}
	}
	raw, err := s.countFile.SyscallConn()
	if err != nil {
		return false
	}
	first, n := byte('0'), uintptr(0)
	err = raw.Control(func(fd uintptr) {
		n, _, _ = unix.RawSyscall6(unix.SYS_PREAD64, fd, uintptr(unsafe.Pointer(&first)), 1, 0, 0, 0)
	})
	return err == nil && n == 1 && first != '0'
}
