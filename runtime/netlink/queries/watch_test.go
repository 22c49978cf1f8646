package queries

import (
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"weave.example/weave/runtime/netlink/netns"
)

// Queries pass a queue that nobody reads, and are queued again once it is read. The same holds for a second reader of the files.
func TestWatch(t *testing.T) {
	t.Parallel()
	eachFamily(t, func(t *testing.T, ns *netns.NS, first *Queue, files []*os.File, server netip.AddrPort) {
		q, err := New(files)
		must(t, err, first.Watch(), q.Watch())
		var own, client *net.UDPConn
		must(t, ns.Do(func() (err error) {
			if own, err = net.ListenUDP("udp", net.UDPAddrFromAddrPort(server)); err == nil {
				client, err = net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(server))
			}
			return err
		}))
		defer own.Close()
		defer client.Close()
		passes := func() (passed bool) {
			_, err := client.Write([]byte(question))
			// A read deadline that expires while the test is stalled would leave the query for the next call.
			must(t, err, control(own, func(fd int) error {
				for {
					if _, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 100); err != unix.EINTR {
						n, _ := unix.Read(fd, make([]byte, 100)) // fails if nothing has arrived
						passed = n > 0
						return err
					}
				}
			}))
			return passed
		}
		await := func(want bool) time.Duration {
			t.Helper()
			began := time.Now()
			for passes() != want {
				if time.Since(began) > time.Minute {
					t.Fatalf("queries pass: %v", !want)
				}
			}
			return time.Since(began)
		}
		if took := await(true); took < patience*9/10 {
			t.Errorf("queries pass after %v", took)
		}
		go func() {
			for m, err := q.Read(); err == nil; m, err = q.Read() {
				q.Answer(m, nil)
			}
		}()
		defer q.Stop()
		await(false)
		for began := time.Now(); time.Since(began) < patience*3/2; {
			if passes() {
				t.Fatal("a query has passed a queue that is read")
			}
		}
	})
}

// Rewatch watches files whether or not an earlier reader has.
func TestRewatch(t *testing.T) {
	t.Parallel()
	eachFamily(t, func(t *testing.T, _ *netns.NS, first *Queue, files []*os.File, _ netip.AddrPort) {
		next, err := New(files)
		must(t, err, first.Rewatch(), next.Rewatch())
		if !first.watched || !next.watched {
			t.Errorf("the first reader watches: %v; the next one: %v", first.watched, next.watched)
		}
	})
}
