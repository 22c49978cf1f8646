//go:build scale

package netnstests

import (
	"io"
	"net"
	"slices"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// With one worker per direction, as on hosts with four or more processors, a busy worker must not hold the thread that would wake another.
// The result is meaningful only on an otherwise idle machine.
func TestWorkersWakeEachOther(t *testing.T) {
	area.In(t, area.Hosts)
	l := mesh(t, lab.Config{Hosts: 2}, "--queues=2", "--no-fastdp")
	c := container(t, l.Hosts[0], "10.2.1.1/24")
	echo := listens(t, container(t, l.Hosts[1], "10.2.1.2/24").NS, "10.2.1.2:7")
	go func() {
		for {
			s, err := echo.Accept()
			if err != nil {
				return
			}
			go func() { _, _ = io.Copy(s, s); _ = s.Close() }()
		}
	}()
	var middles []time.Duration // median per connection; connections use different workers
	for range 8 {
		var s net.Conn
		eventually(t, soon, func() error {
			return c.Do(func() (err error) { s, err = net.DialTimeout("tcp", "10.2.1.2:7", time.Second); return err })
		})
		var all []time.Duration
		one := []byte{1}
		for range 300 {
			began := time.Now()
			_, err := s.Write(one)
			must(t, err)
			_, err = io.ReadFull(s, one)
			must(t, err)
			all = append(all, time.Since(began))
		}
		must(t, s.Close())
		slices.Sort(all)
		middles = append(middles, all[len(all)/2])
	}
	if slowest := slices.Max(middles); slowest > 1500*time.Microsecond { // a short sleep takes 2 ms
		t.Errorf("an answer takes %v", middles)
	}
	t.Log(middles)
}
