package main

import (
	"fmt"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/netns-tests/lab"
)

const (
	wayPort = 5005
	waySize = 1200
	wayFor  = 100 * time.Millisecond
)

// oneWay measures the median time of a datagram's way, with one thread that both sends and receives. On a kernel path that thread does all
// the work and nothing sleeps, so the figure varies far less than rates do.
func oneWay(c *contender, _ options, _ *meter) (figures, error) {
	at := &unix.SockaddrInet4{Port: wayPort, Addr: netip.MustParseAddr(c.addr).As4()}
	in, err := udpSocket(c.to, func(s int) error { return unix.Bind(s, &unix.SockaddrInet4{Port: wayPort}) })
	if err != nil {
		return nil, err
	}
	defer unix.Close(in)
	out, err := udpSocket(c.from, func(s int) error { return unix.Connect(s, at) })
	if err != nil {
		return nil, err
	}
	defer unix.Close(out)
	var times []time.Duration
	buf := make([]byte, waySize)
	for start := time.Now(); time.Since(start) < wayFor; {
		began := time.Now()
		if err = write(out, buf); err == nil {
			err = readFull(in, buf)
		}
		if err != nil {
			return nil, fmt.Errorf("datagram %d: %w", len(times)+1, err)
		}
		times = append(times, time.Since(began))
	}
	slices.Sort(times)
	return figures{"way": micro(quantile(times, 0.5))}, nil
}

// udpSocket opens a blocking UDP socket in a namespace, and binds or connects it with place.
func udpSocket(n *lab.NS, place func(s int) error) (s int, err error) {
	if err := n.Do(func() (err error) {
		s, err = unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		return err
	}); err != nil {
		return -1, err
	}
	if err = unix.SetsockoptTimeval(s, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Sec: timeout}); err == nil {
		err = place(s)
	}
	if err != nil {
		_ = unix.Close(s)
	}
	return s, err
}
