package main

import (
	"fmt"
	"time"
)

const streamRamp = 400 * time.Millisecond // time for the stream to fill the queues on its path

// besideStream measures latency under load: round trips as in roundTrips, while one TCP stream runs in the same direction.
func besideStream(c *contender, _ options, m *meter) (figures, error) {
	const seconds = 2
	streamed := make(chan error, 1)
	go func() {
		_, _, err := tcp(c, 1, seconds, m)
		streamed <- err
	}()
	time.Sleep(streamRamp)
	got, err := roundTripsFor(c, time.Duration(seconds)*time.Second-2*streamRamp)
	if err != nil {
		err = fmt.Errorf("beside a stream: %w", err)
	}
	if failed := <-streamed; failed != nil {
		return nil, fmt.Errorf("the stream beside: %w", failed)
	}
	return figures{"beside": got["p50"] / 1000, "beside.p99": got["p99"] / 1000}, err
}
