package observe

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/cluster/calls/callstest"
	"weave.example/weave/peer"
)

// network is a mesh whose host i has one container that sends i kB a second.
type network struct {
	*callstest.Mesh
	surveys         []*Survey
	samples, meters atomic.Int64
	removed         atomic.Bool  // the last host is no member
	name            atomic.Value // of the containers
}

func newNetwork(t *testing.T, hosts int) *network {
	n, start := &network{Mesh: callstest.New(hosts)}, time.Now()
	n.name.Store("web")
	for i, h := range n.Hosts {
		n.surveys = append(n.surveys, newSurvey(SurveyConfig{
			Calls: h.Calls, View: h.View, Catalogue: func() api.Catalogue { return api.Catalogue{} },
			Describe: func(context.Context) api.Host {
				return api.Host{Name: "forged", Version: "1", Containers: []api.Interface{{ID: "c", Name: n.name.Load().(string)}}}
			},
			Count: func() Counts {
				n.samples.Add(1)
				return Counts{{Container: "c"}: {Sent: uint64(i) * uint64(time.Since(start).Milliseconds())}}
			},
			Members: func() map[peer.Name]string {
				if last := n.Hosts[hosts-1]; !n.removed.Load() {
					return map[peer.Name]string{last.Name: last.Nickname}
				}
				return nil
			},
			Announced: func(context.Context, peer.Name) []api.Interface {
				return []api.Interface{{Name: n.name.Load().(string)}}
			},
			Meter: func() func() { n.meters.Add(1); return func() { n.meters.Add(-1) } },
		}))
	}
	n.Run(t)
	return n
}

// watch watches on the first host. It returns a function that waits and then returns the survey.
func (n *network) watch(t *testing.T) (after func(time.Duration) api.Survey, stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var mu sync.Mutex
	var s api.Survey
	var done sync.WaitGroup
	done.Go(func() {
		_ = n.surveys[0].WatchSurvey(ctx, func(u api.SurveyUpdate) error {
			mu.Lock()
			defer mu.Unlock()
			s = s.With(u)
			return nil
		})
	})
	return func(d time.Duration) api.Survey {
		<-time.After(d)
		mu.Lock()
		defer mu.Unlock()
		return s
	}, func() { cancel(); done.Wait() }
}

func checkRates(t *testing.T, s api.Survey, hosts int) {
	t.Helper()
	if len(s.Hosts) != hosts {
		t.Fatalf("%d of %d hosts", len(s.Hosts), hosts)
	}
	for i, h := range s.Hosts {
		if h.NickName != fmt.Sprint("host", i) || len(h.Containers) != 1 || h.Containers[0].Rate.Sent != uint64(8000*i) {
			t.Fatalf("host %d is %+v", i, h)
		}
	}
}

// The messages per second do not grow with the hosts or the watchers. A change shows at once all the same, and everything stops with the
// last watcher.
func TestWatch(t *testing.T) {
	for _, hosts := range []int{3, 300} {
		synctest.Test(t, func(t *testing.T) {
			n := newNetwork(t, hosts)
			after, stop := n.watch(t)
			_, stopOther := n.watch(t)
			checkRates(t, after(1500*time.Millisecond), hosts)
			stopOther()

			before := n.Messages.Load()
			checkRates(t, after(3*time.Minute), hosts)
			if perSecond := (n.Messages.Load() - before) / 180; perSecond > 6 {
				t.Errorf("%d hosts cause %d messages a second", hosts, perSecond)
			}

			n.name.Store("db")
			n.surveys[hosts-1].Changed()
			s := after(200 * time.Millisecond)
			if checkRates(t, s, hosts); s.Hosts[hosts-1].Containers[0].Name != "db" {
				t.Errorf("the change does not show: %+v", s.Hosts[hosts-1])
			}

			stop()
			synctest.Wait()
			messages, samples := n.Messages.Load(), n.samples.Load()
			if after(time.Hour); n.Messages.Load() != messages || n.samples.Load() != samples || n.meters.Load() != 0 {
				t.Errorf("without a watcher: %d messages, %d samples, %d meters", n.Messages.Load()-messages, n.samples.Load()-samples, n.meters.Load())
			}
		})
	}
}

func TestHostsComeAndGo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(t, 3)
		var cut atomic.Bool
		n.Drop = func(_ peer.Name, m peer.SendMessage) bool { return cut.Load() && m.To == n.Hosts[1].Name }
		show := func(hosts ...*callstest.Host) { n.Show(hosts...); n.surveys[0].ViewChanged(nil) }
		after, stop := n.watch(t)
		defer stop()
		silent := func(s api.Survey, host int, want string) {
			t.Helper()
			if h := s.Hosts[host]; !strings.HasPrefix(h.Silent, want) || h.Containers != nil || h.Down == strings.Contains(want, peer.TextOutdated) {
				t.Errorf("got %+v, want %q", h, want)
			}
		}
		checkRates(t, after(2*time.Second), 3)

		cut.Store(true)
		silent(after(20*time.Second), 1, "host1 does not answer")
		start := time.Now()
		once, err := n.surveys[0].Survey(t.Context(), false)
		if silent(once, 1, "host1 does not answer"); err != nil || once.Hosts[2].Silent != "" || time.Since(start) > patience {
			t.Errorf("after %v: %+v, %v", time.Since(start), once, err)
		}
		cut.Store(false)
		checkRates(t, after(10*time.Second), 3)

		show(n.Hosts[:2]...)
		silent(after(time.Second), 2, "host2 is not reachable; start it, or if it is gone for good, run 'weave remove host2'")
		once, _ = n.surveys[0].Survey(t.Context(), false)
		silent(once, 2, "host2 is not reachable")
		n.removed.Store(true)
		checkRates(t, after(checkMembers+time.Second), 2)
		n.Hosts[2].Outdated = true
		show(n.Hosts...)
		silent(after(time.Second), 2, "host2 "+peer.TextOutdated)
		n.Hosts[2].Outdated = false
		n.Hosts[2].Incarnation = 2
		show(n.Hosts...)
		checkRates(t, after(2*time.Second), 3)

		once, _ = n.surveys[0].Survey(t.Context(), true)
		checkRates(t, once, 3)
	})
}

func TestIntervalGrowsWithRows(t *testing.T) {
	for _, c := range []struct{ hosts, rows, seconds int }{{3, 10, 1}, {3, 100, 4}, {30, 50, 10}, {300, 20, 100}, {300, 60, 120}} {
		m := callstest.New(c.hosts)
		s := newSurvey(SurveyConfig{Calls: m.Hosts[0].Calls, View: m.Hosts[0].View})
		if got := s.interval(m.Hosts[1].Name, c.rows); got != time.Duration(c.seconds)*time.Second {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestResetCounterHasNoRate(t *testing.T) {
	var m meter
	link, kernel := Counter{Peer: "p"}, Counter{Peer: "p", Kernel: true}
	m.measure(time.Unix(0, 0), Counts{link: {Sent: 100}, kernel: {Sent: 5000}})
	m.measure(time.Unix(2, 0), Counts{link: {Sent: 300, Received: 50}, kernel: {Sent: 10}, {Client: "phone"}: {Sent: 1 << 30}})
	h := m.rated(api.Host{Links: []api.Link{{Peer: "p"}}, Clients: map[string]api.Rate{"phone": {}}})
	if want := (api.Rate{Sent: 800, Received: 200}); h.Rate != want || h.Links[0].Rate != want || h.Clients["phone"] != (api.Rate{}) {
		t.Errorf("got %+v", h)
	}
}
