//go:build scale

package netnstests

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Each of 40 hosts sends to a database and to one other host, one way. All these pairs take the kernel path, keep it over a restart of the
// database's daemon, and leave it when they are idle. WEAVE_SCALE sets another number of hosts. With WEAVE_OLD, the last host runs that
// program, and only has to be reachable.
func TestBusyCrowd(t *testing.T) {
	area.In(t, area.Crowd)
	const idle = 20 * time.Second
	l := newLab(t, lab.Config{Hosts: numberIn("WEAVE_SCALE", 40), Routed: true})
	hosts := l.Hosts
	if old := os.Getenv("WEAVE_OLD"); old != "" {
		hosts = hosts[:len(hosts)-1]
		l.Hosts[len(hosts)].Bin = old
	}
	for _, h := range l.Hosts {
		h.Env = []string{"GOGC=400", "WEAVE_TEST_IDLE=" + idle.String()}
	}
	launchAll(t, l.Hosts)
	var cs []*lab.Container
	for _, h := range l.Hosts {
		knows(t, h, len(l.Hosts))
		c := container(t, h, fmt.Sprintf("10.2.1.%d/24", h.Index))
		in, err := c.Listen(":9")
		must(t, err)
		defer in.Close()
		cs = append(cs, c)
	}
	reach := func(what string, check func() error) {
		t.Helper()
		began := time.Now()
		eventually(t, 4*settle, check)
		t.Logf("%s after %v", what, time.Since(began).Round(100*time.Millisecond))
	}
	onlyNeighbours := func() error {
		for _, h := range l.Hosts {
			if out := h.Weave("status", "connections").Stdout; strings.Contains(out, ") kernel ") {
				return fmt.Errorf("host%d has %s", h.Index, out)
			}
		}
		return nil
	}
	reach("the network is calm", func() error { return errors.Join(degrees(t, hosts), onlyNeighbours()) })

	database := hosts[1]
	var pairs [][2]*lab.Host
	var stops []func()
	for i, h := range l.Hosts {
		for _, to := range []*lab.Host{database, l.Hosts[(i+11)%len(l.Hosts)]} {
			if to == h {
				continue
			}
			stops = append(stops, stream(t, cs[i], fmt.Sprintf("10.2.1.%d:9", to.Index), "busy"))
			if h.Bin == "" && to.Bin == "" {
				pairs = append(pairs, [2]*lab.Host{h, to})
			}
		}
	}
	moves := func(what string) (counts []int) { // of each end of each pair
		logs := map[*lab.Host]string{}
		for _, h := range hosts {
			logs[h] = h.Log()
		}
		for _, p := range pairs {
			for i, h := range p {
				entry := regexp.MustCompile(what + ` the kernel path.* at=` + regexp.QuoteMeta(p[1-i].IP) + `\b`)
				counts = append(counts, len(entry.FindAllString(logs[h], -1)))
			}
		}
		return counts
	}
	reach(fmt.Sprint(len(pairs), " flows are on the kernel path"), func() error {
		off := moves("off")
		for i, on := range moves("on") {
			if on <= off[i] {
				return fmt.Errorf("host%d lacks host%d", pairs[i/2][i%2].Index, pairs[i/2][1-i%2].Index)
			}
		}
		return nil
	})
	before := moves("off")
	<-time.After(idle * 3 / 2)
	run(t, database, "stop")
	pings(t, cs[len(hosts)-1], "10.2.1.2", soon)
	launch(t, database, hosts[0].IP)
	<-time.After(idle)
	if after := moves("off"); !slices.Equal(after, before) {
		t.Errorf("busy pairs have left the path: %v times, and %v before", after, before)
	}
	for _, h := range l.Hosts[:len(l.Hosts)-1] {
		pings(t, cs[len(cs)-1], fmt.Sprintf("10.2.1.%d", h.Index), settle)
	}
	for _, stop := range stops {
		stop()
	}
	reach("only neighbours are on it", onlyNeighbours)
}
