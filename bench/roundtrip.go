package main

import (
	"fmt"
	goruntime "runtime"
	"slices"
	"sync"
	"time"

	"weave.example/weave/netns-tests/lab"

	"golang.org/x/sys/unix"
)

const (
	pingPongPort = 5003
	pingPongSize = 64
	pingPongMost = 10_000
	pingPongFor  = 3 * time.Second // at most
	warmUp       = 50 * time.Millisecond
	fewest       = 1000 // minimum of round trips for a 99.9th percentile
)

// roundTrips measures the latency of 64-byte requests and responses over TCP, one at a time.
func roundTrips(c *contender, _ options, _ *meter) (figures, error) {
	return roundTripsFor(c, pingPongFor)
}

func roundTripsFor(c *contender, atMost time.Duration) (figures, error) {
	trips, err := pingPongs(c, pingPongMost, atMost)
	if err != nil {
		return nil, err
	}
	var times []time.Duration
	for _, t := range trips {
		times = append(times, t.to-t.from)
	}
	slices.Sort(times)
	got := figures{"p50": micro(quantile(times, 0.5)), "p99": micro(quantile(times, 0.99))}
	if len(times) >= fewest {
		got["p999"] = micro(quantile(times, 0.999))
	}
	return got, nil
}

// trip is the start and the end of a round trip, by monotonic.
type trip struct{ from, to time.Duration }

// pingPongs makes count round trips between a contender's containers, or as many as fit in atMost.
func pingPongs(c *contender, count int, atMost time.Duration) (trips []trip, err error) {
	err = withEcho(c, func(s int) (err error) {
		trips, err = pingPong(s, count, atMost)
		return err
	})
	return trips, err
}

// withEcho calls client with a connection from one container to a server in the other, which sends back what arrives.
func withEcho(c *contender, client func(s int) error) error {
	ready := make(chan error, 1)
	var server sync.WaitGroup
	server.Go(func() { answer(c.to, ready) })
	defer server.Wait() // the next measurement listens on the same port
	if err := <-ready; err != nil {
		return err
	}
	err := c.from.Do(func() error {
		s, err := dialTCP(c.addr, pingPongPort)
		if err != nil {
			return err
		}
		defer unix.Close(s)
		return client(s)
	})
	if err != nil {
		return fmt.Errorf("round trips: %w", err)
	}
	return nil
}

func pingPong(s, count int, atMost time.Duration) ([]trip, error) {
	trips := make([]trip, 0, count)
	buf := make([]byte, pingPongSize)
	for start, zero := time.Now(), monotonic(); len(trips) < count && time.Since(start) < atMost; {
		began := time.Since(start)
		if err := write(s, buf); err != nil {
			return nil, err
		}
		if err := readFull(s, buf); err != nil {
			return nil, err
		}
		if began > warmUp {
			trips = append(trips, trip{zero + began, zero + time.Since(start)})
		}
	}
	if len(trips) == 0 {
		return nil, fmt.Errorf("no answer after warming up")
	}
	return trips, nil
}

func micro(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }

// quantile returns the q-quantile of sorted values.
func quantile[T any](sorted []T, q float64) T {
	i := int(q * float64(len(sorted)))
	return sorted[min(i, len(sorted)-1)]
}

// answer serves one connection by sending back what arrives.
func answer(n *lab.NS, ready chan<- error) {
	goruntime.LockOSThread()
	err := n.Do(func() error {
		l, err := listenTCP(pingPongPort)
		if err != nil {
			return err
		}
		defer unix.Close(l)
		ready <- nil
		s, err := accept(l)
		if err != nil {
			return nil // the client reports the error
		}
		defer unix.Close(s)
		_ = unix.SetsockoptInt(s, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1)
		buf := make([]byte, pingPongSize)
		for readFull(s, buf) == nil {
			if err := write(s, buf); err != nil {
				return nil
			}
		}
		return nil
	})
	if err != nil {
		ready <- err
	}
}
