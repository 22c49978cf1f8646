package main

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file uses plain blocking sockets on dedicated threads, so that Go's scheduler does not affect the measurements. Every call has a
// timeout, so a broken contender cannot stall the others.
const timeout = 5 // seconds

// raw makes a system call that Go's scheduler does not see. Otherwise its monitor thread would wake every 20 µs to hand over processors,
// and would compete with the contender. A signal interrupts the call, because the socket has a timeout.
func raw(call uintptr, s int, p unsafe.Pointer, size int, flags uintptr) (int, error) {
	n, _, errno := unix.RawSyscall6(call, uintptr(s), uintptr(p), uintptr(size), flags, 0, 0)
	if errno != 0 {
		return -1, errno
	}
	return int(n), nil
}

func listenTCP(port int) (int, error) {
	s, err := tcpSocket()
	if err != nil {
		return -1, err
	}
	err = unix.SetsockoptInt(s, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
	if err == nil {
		err = unix.Bind(s, &unix.SockaddrInet4{Port: port})
	}
	if err == nil {
		err = unix.Listen(s, 128)
	}
	if err != nil {
		_ = unix.Close(s)
	}
	return s, err
}

func dialTCP(addr string, port int) (int, error) {
	s, err := tcpSocket()
	if err != nil {
		return -1, err
	}
	to := unix.RawSockaddrInet4{Family: unix.AF_INET, Addr: netip.MustParseAddr(addr).As4()}
	to.Port = binary.NativeEndian.Uint16([]byte{byte(port >> 8), byte(port)})
	_, err = raw(unix.SYS_CONNECT, s, unsafe.Pointer(&to), unix.SizeofSockaddrInet4, 0)
	if err == unix.EINTR {
		err = connected(s)
	}
	if err != nil {
		_ = unix.Close(s)
		return -1, fmt.Errorf("connect: %w", err)
	}
	return s, nil
}

// connected waits for a connect that a signal interrupted. The kernel continues it in the background.
func connected(s int) error {
	n, err := restart(func() (int, error) {
		return unix.Poll([]unix.PollFd{{Fd: int32(s), Events: unix.POLLOUT}}, timeout*1000)
	})
	if err != nil {
		return err
	}
	if n == 0 {
		return unix.ETIMEDOUT
	}
	errno, err := unix.GetsockoptInt(s, unix.SOL_SOCKET, unix.SO_ERROR)
	if err == nil && errno != 0 {
		err = unix.Errno(errno)
	}
	return err
}

// restart retries a system call on EINTR. The kernel does not restart calls on a socket that has a timeout. Go interrupts a raw call
// every 10 ms, so the socket's timeout never ends it.
func restart(call func() (int, error)) (int, error) {
	for began := time.Now(); time.Since(began) < timeout*time.Second; {
		if n, err := call(); err != unix.EINTR {
			return n, err
		}
	}
	return -1, unix.ETIMEDOUT
}

func accept(l int) (int, error) {
	return restart(func() (int, error) { return raw(unix.SYS_ACCEPT4, l, nil, 0, unix.SOCK_CLOEXEC) })
}

func read(s int, buf []byte) (int, error) {
	return restart(func() (int, error) { return raw(unix.SYS_READ, s, unsafe.Pointer(&buf[0]), len(buf), 0) })
}

func write(s int, buf []byte) error {
	_, err := restart(func() (int, error) { return raw(unix.SYS_WRITE, s, unsafe.Pointer(&buf[0]), len(buf), 0) })
	return err
}

func tcpSocket() (int, error) {
	s, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, err
	}
	limit := unix.Timeval{Sec: timeout}
	for _, opt := range []int{unix.SO_RCVTIMEO, unix.SO_SNDTIMEO} { // these also apply to accept and connect
		if err := unix.SetsockoptTimeval(s, unix.SOL_SOCKET, opt, &limit); err != nil {
			_ = unix.Close(s)
			return -1, err
		}
	}
	return s, unix.SetsockoptInt(s, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1)
}

// readFull blocks until buf is full.
func readFull(s int, buf []byte) error {
	for got := 0; got < len(buf); {
		n, err := read(s, buf[got:])
		if err != nil {
			return err
		}
		if n == 0 {
			return fmt.Errorf("closed")
		}
		got += n
	}
	return nil
}
