package main

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"weave.example/weave/netns-tests/lab"

	"golang.org/x/sys/unix"
)

const (
	connectPort    = 5004
	connectFor     = time.Second
	connectThreads = 4 // each has one connection at a time
)

// connections measures connections per second. Each one connects, exchanges one byte each way and closes. The server closes first, so the
// client's ports are free again at once.
func connections(c *contender, _ options, _ *meter) (figures, error) {
	rate, err := connectionRate(c.from, c.to, c.addr, connectFor)
	return figures{"cps": rate}, err
}

func connectionRate(from, to *lab.NS, addr string, span time.Duration) (float64, error) {
	var l int
	if err := to.Do(func() (err error) { l, err = listenTCP(connectPort); return err }); err != nil {
		return 0, err
	}
	serve := together(to, func() error {
		for {
			s, err := accept(l)
			if err != nil {
				return nil // shut down below
			}
			one := make([]byte, 1)
			if readFull(s, one) == nil {
				_ = write(s, one)
			}
			_ = unix.Close(s)
		}
	})
	var done atomic.Int64
	began := time.Now()
	err := together(from, func() error {
		for time.Since(began) < span {
			if err := connectOnce(addr); err != nil {
				return err
			}
			done.Add(1)
		}
		return nil
	})()
	took := time.Since(began).Seconds()
	_ = unix.Shutdown(l, unix.SHUT_RDWR)
	err = errors.Join(err, serve(), unix.Close(l))
	if err != nil {
		return 0, fmt.Errorf("connections, after %d: %w", done.Load(), err)
	}
	return float64(done.Load()) / took, nil
}

func connectOnce(addr string) error {
	s, err := dialTCP(addr, connectPort)
	if err != nil {
		return err
	}
	defer unix.Close(s)
	one := []byte{1}
	if err := write(s, one); err != nil {
		return err
	}
	if err := readFull(s, one); err != nil {
		return err
	}
	if n, err := read(s, one); n != 0 || err != nil {
		return fmt.Errorf("no end of the connection: %d bytes, %w", n, err)
	}
	return nil
}

// together runs f on connectThreads threads inside a namespace. The returned function waits for all of them.
func together(n *lab.NS, f func() error) (wait func() error) {
	ended := make(chan error, connectThreads)
	for range connectThreads {
		go func() { ended <- n.Do(f) }()
	}
	return func() error {
		var errs []error
		for range connectThreads {
			errs = append(errs, <-ended)
		}
		return errors.Join(errs...)
	}
}
