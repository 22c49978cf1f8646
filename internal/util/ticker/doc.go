// Package ticker aligns the periodic work of a process, so that an idle process rarely wakes up.
//
// A Ticker is like a time.Ticker, but all tickers share one time base: each tick of a 5 s ticker coincides with a tick of a 1 s ticker.
// Every wraps a Ticker in an iterator.
//
// The timers of package time are too expensive for this. Each one wakes the scheduler's monitor thread and the thread that runs the
// goroutine, the latter twice because epoll_wait(2) counts in milliseconds. That is about ten context switches. A timerfd_create(2)
// descriptor wakes one thread once.
//
// A Ticker is safe for concurrent use.
//
// Do not use this package for work that needs more than millisecond precision, or that runs frequently under traffic.
package ticker
