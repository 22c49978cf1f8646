package main

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

const (
	pacedWarmUp = 300 * time.Millisecond // a daemon that polls spends its savings meanwhile
	pacedFor    = time.Second
)

// paced measures the processor time of one daemon, in per cent of a processor, at fixed rates of round trips.
func paced(c *contender, _ options, _ *meter) (figures, error) {
	if len(c.pids) == 0 {
		return nil, nil
	}
	got := figures{}
	return got, withEcho(c, func(s int) error {
		// The default slack of 50 µs is half of the shorter interval. The thread ends with the call.
		if err := unix.Prctl(unix.PR_SET_TIMERSLACK, 1, 0, 0, 0); err != nil {
			return err
		}
		for _, rate := range []int{1000, 10_000} {
			every := time.Second / time.Duration(rate)
			if err := requestEvery(s, every, pacedWarmUp); err != nil {
				return err
			}
			before, err1 := cpuTime(c.pids)
			began := time.Now()
			err2 := requestEvery(s, every, pacedFor)
			after, err3 := cpuTime(c.pids)
			if err := errors.Join(err1, err2, err3); err != nil {
				return err
			}
			got[fmt.Sprint("paced", rate)] = 100 * (after - before).Seconds() / time.Since(began).Seconds() / float64(len(c.lab.Hosts))
		}
		return nil
	})
}

// requestEvery sends requests at a fixed interval for span, and reads all replies. A late reply does not delay the next request.
func requestEvery(s int, every, span time.Duration) error {
	buf, due := make([]byte, pingPongSize), 0
	for start, next := time.Now(), time.Duration(0); next < span || due > 0; {
		left := next - time.Since(start)
		if next < span && left <= 0 {
			if err := write(s, buf); err != nil {
				return err
			}
			next, due = next+every, due+1
			continue
		}
		if next < span {
			wait := unix.NsecToTimespec(int64(left))
			if n, _ := unix.Ppoll([]unix.PollFd{{Fd: int32(s), Events: unix.POLLIN}}, &wait, nil); n <= 0 {
				continue
			}
		}
		if err := readFull(s, buf); err != nil {
			return err
		}
		due--
	}
	return nil
}
