package main

import (
	"fmt"
	"strings"
	"time"

	"weave.example/weave/netns-tests/lab"
)

const (
	watchWarmUp = 800 * time.Millisecond // for all hosts to begin counting, and to notice the flood
	watchSlice  = 25 * time.Millisecond
	steadyFor   = 8 * time.Second
)

// watched measures connections per second while `weave flows` watches, as a share of those just before or after.
func watched(c *contender, _ options, _ *meter) (figures, error) {
	if c.weave == nil {
		return figures{}, nil
	}
	var rates [2]float64
	for i := range rates {
		watch := (i + len(c.figures["watched"])) % 2 // the order alternates
		listed := make(chan lab.Result, 1)
		if watch == 1 {
			go func() { listed <- c.weave("flows", "--for", (watchWarmUp + steadyFor).String()) }()
		}
		var err error
		if rates[watch], err = steadyConnections(c); err != nil {
			return nil, err
		}
		if watch == 1 {
			if r := <-listed; strings.Contains(r.Stderr, "missing") || !strings.Contains(r.Stdout, fmt.Sprint("tcp/", connectPort)) {
				return nil, fmt.Errorf("the connections are not listed: %v", r)
			}
		}
	}
	return figures{"watched": rates[1] / rates[0]}, nil
}

// steady is like connections, but varies less.
func steady(c *contender, _ options, _ *meter) (figures, error) {
	share, err := steadyConnections(c)
	return figures{"steady": share}, err
}

// steadyConnections returns the connections per second between the containers, as a share of those on a container's loopback interface.
// The two take short turns, because a shared machine's speed changes by a tenth from one second to the next.
func steadyConnections(c *contender) (float64, error) {
	if _, err := connectionRate(c.from, c.to, c.addr, watchWarmUp); err != nil {
		return 0, err
	}
	if err := c.from.Up("lo"); err != nil {
		return 0, err
	}
	var between, inside float64
	for began := time.Now(); time.Since(began) < steadyFor; {
		far, err := connectionRate(c.from, c.to, c.addr, watchSlice)
		if err != nil {
			return 0, err
		}
		near, err := connectionRate(c.from, c.from, "127.0.0.1", watchSlice/2)
		if err != nil {
			return 0, err
		}
		between, inside = between+far, inside+near
	}
	return between / inside, nil
}
