package flows

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/addresses/members"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
	"weave.example/weave/stack/filter"
	"weave.example/weave/stack/tally"
)

// rig is a network of two hosts that count the same packets, under a simulated clock.
type rig struct {
	t         *testing.T
	recorders [2]*Recorder
	collector Collector

	mu       sync.Mutex
	sources  [2]source
	names    map[byte]string // by the last byte of the address
	policy   *filter.Document
	breakers []func() // each fails one call
	flows    map[uint64]api.SeenFlow
	last     api.FlowsUpdate
}

type source struct {
	*rig
	counts   []tally.Count
	counting bool
}

func (r *rig) locked(f func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f()
}

func (s *source) CountTraffic(on bool) { s.locked(func() { s.counting = on }) }

func (s *source) Tally() (list []tally.Count, _ error) {
	s.locked(func() { list, s.counts = s.counts, nil })
	return list, nil
}

func address(n byte) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, 0, n}) }

func (r *rig) inForce(context.Context) (doc *filter.Document, _ error) {
	r.locked(func() { doc = r.policy })
	return doc, nil
}

func (r *rig) owners(map[members.Place]bool, time.Time) map[members.Place]*filter.Endpoint {
	all := map[members.Place]*filter.Endpoint{}
	r.locked(func() {
		for n, name := range r.names {
			all[members.Place{Addr: address(n)}] = &filter.Endpoint{ID: "h/" + name, Peer: "h", Names: []string{name}, Addrs: []netip.Addr{address(n)}}
		}
	})
	return all
}

func withRig(t *testing.T, test func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		r := &rig{t: t, names: map[byte]string{1: "web", 2: "db"}}
		for i := range r.recorders {
			r.sources[i].rig = r
			r.recorders[i] = NewRecorder(Host{
				Source: &r.sources[i], Policy: r.inForce, Owners: r.owners, Hosts: func() int { return 2 },
				Networks: func() func(members.Place) string { return func(members.Place) string { return "weave" } },
			})
		}
		r.collector.Members = func() map[peer.Name]string { return map[peer.Name]string{{0}: "one", {1}: "two"} }
		r.collector.Open = func(ctx context.Context, to peer.Name, _ string, request []byte, _ time.Duration) io.ReadCloser {
			ctx, cancel := context.WithCancelCause(ctx)
			r.locked(func() { r.breakers = append(r.breakers, func() { cancel(errors.New("no answer")) }) })
			in, out := io.Pipe()
			go func() {
				_ = r.recorders[to[0]].Serve(ctx, to, request, out)
				out.CloseWithError(context.Cause(ctx))
			}()
			return in
		}
		test(r)
	})
}

func (r *rig) set(text string) {
	doc, err := filter.Parse(text)
	if err != nil {
		r.t.Fatal(err)
	}
	r.locked(func() { r.policy = doc })
}

// count counts a SYN to db on both hosts, as each of kinds.
func (r *rig) count(from byte, port int, kinds ...tally.Kind) {
	r.locked(func() {
		for i := range r.sources {
			for _, kind := range kinds {
				k := tally.Key{Kind: kind, Proto: 6, From: address(from), To: address(2), Port: uint16(port)}
				r.sources[i].counts = append(r.sources[i].counts, tally.Count{Key: k, Events: 1, Bytes: 60})
			}
		}
	})
}

// watch starts a stream, which replaces the rig's flows.
func (r *rig) watch(q api.FlowsRequest) {
	r.locked(func() { r.flows = map[uint64]api.SeenFlow{} })
	go r.collector.watch(r.t.Context(), q, func(u api.FlowsUpdate) error {
		r.locked(func() {
			for _, f := range u.Flows {
				r.flows[f.ID] = f
			}
			r.last = u
		})
		return nil
	})
	synctest.Wait()
}

// after lets time pass, and returns the flows as sorted lines.
func (r *rig) after(d time.Duration) (lines []string) {
	wait.Sleep(r.t.Context(), d)
	synctest.Wait()
	r.locked(func() {
		for _, f := range r.flows {
			lines = append(lines, strings.TrimSpace(fmt.Sprintln(f.From.Service, f.Port, f.Count, f.Verdict, f.Rule)))
		}
	})
	slices.Sort(lines)
	return lines
}

// shows checks the flows after two seconds.
func (r *rig) shows(want ...string) {
	r.t.Helper()
	if got := r.after(2 * time.Second); !slices.Equal(got, want) {
		r.t.Errorf("the flows are %q, want %q", got, want)
	}
}

func TestVerdictsAcrossAChangeOfPolicy(t *testing.T) {
	withRig(t, func(r *rig) {
		r.set("deny * -> * tcp 81\ndefault allow")
		r.watch(api.FlowsRequest{})
		r.count(1, 80, tally.Seen)
		r.count(1, 81, tally.Seen, tally.Denied)
		r.set("allow * -> * tcp 81\ndefault deny")
		r.count(1, 80, tally.Seen, tally.Denied)
		r.shows("web 80 1 allowed default allow", "web 80 1 denied default deny", "web 81 1 denied deny * -> * tcp 81")
	})
}

// A denial is outdated while the policy would not repeat it, for running streams and for new ones, also once its client has gone.
func TestOutdatedDenials(t *testing.T) {
	withRig(t, func(r *rig) {
		outdated := func(when string, want ...uint16) {
			r.t.Helper()
			r.shows("web 80 1 denied default deny", "web 81 1 denied default deny")
			var got []uint16
			r.locked(func() {
				for _, f := range r.flows {
					if f.Outdated {
						got = append(got, f.Port)
					}
				}
			})
			slices.Sort(got)
			if !slices.Equal(got, want) {
				r.t.Errorf("%s: the denials of the ports %v are outdated, want %v", when, got, want)
			}
		}
		r.set("default deny")
		r.watch(api.FlowsRequest{For: 9 * time.Second})
		r.count(1, 80, tally.Denied)
		r.count(1, 81, tally.Denied)
		outdated("at first")
		r.locked(func() { r.names[1] = "next" })
		r.set("group web name web\nallow web -> * tcp 80\ndefault deny")
		outdated("with a rule", 80)
		r.set(filter.Audited("default deny"))
		outdated("in an audit", 80, 81)
		r.set("default deny")
		outdated("with the first policy")
		r.after(2 * time.Second)
		r.locked(func() { r.policy = nil })
		r.watch(api.FlowsRequest{Denied: true})
		outdated("without a policy", 80, 81)
	})
}

func TestOutdatedDenialsOfPods(t *testing.T) {
	withRig(t, func(r *rig) {
		why := "ingress of db"
		for _, one := range r.recorders {
			one.PodsDeny = func(netip.Addr, netip.Addr, uint8, uint16) (text string) {
				r.locked(func() { text = why })
				return text
			}
		}
		r.count(1, 80, tally.Denied)
		r.watch(api.FlowsRequest{})
		for _, want := range []bool{false, true} {
			r.shows("web 80 1 denied ingress of db")
			r.locked(func() {
				if r.flows[1].Outdated != want {
					t.Errorf("while the pods' policies say %q: %+v", why, r.flows)
				}
				why = ""
			})
		}
	})
}

func TestAuditedFlowsCountOnce(t *testing.T) {
	for _, denied := range []bool{false, true} {
		withRig(t, func(r *rig) {
			r.set(filter.Audited("default deny"))
			r.watch(api.FlowsRequest{Denied: denied, For: time.Second})
			if r.sources[0].counting == denied {
				t.Errorf("with Denied %v, the hosts count all traffic: %[1]v", denied)
			}
			r.count(1, 80, tally.Seen, tally.Denied)
			if r.shows("web 80 1 would-deny default deny"); !r.last.Done || r.sources[0].counting {
				t.Errorf("the stream or the counting goes on: %+v", r.last)
			}
		})
	}
}

// A draft's denials come from the traffic that has passed, also while nobody watches. It explains no dropped packet.
func TestDraft(t *testing.T) {
	const enforced = "deny * -> * tcp 81\ndefault allow\n"
	withRig(t, func(r *rig) {
		r.set(filter.WithDraft(enforced, "allow * -> * tcp 81,82\ndefault deny\n"))
		for _, one := range r.recorders {
			go one.Run(r.t.Context())
		}
		r.after(idleInterval + time.Second)
		r.count(1, 80, tally.Seen)
		r.count(1, 81, tally.Seen, tally.Denied)
		r.count(1, 82, tally.Seen)
		r.count(1, 83, tally.Denied)
		r.after(idleInterval)
		r.watch(api.FlowsRequest{Denied: true})
		r.shows("web 80 1 would-deny default deny", "web 81 1 denied deny * -> * tcp 81")
		for _, want := range []bool{true, false} {
			r.locked(func() {
				if r.sources[0].counting != want {
					t.Errorf("the host counts all traffic: %v, want %v", !want, want)
				}
			})
			r.set(enforced)
			r.after(2 * time.Second)
		}
	})
}

// A new container's flows wait for its name, and the next owner of its address has flows of its own.
func TestNames(t *testing.T) {
	withRig(t, func(r *rig) {
		r.watch(api.FlowsRequest{})
		r.count(3, 80, tally.Seen)
		r.count(4, 80, tally.Seen)
		r.after(800 * time.Millisecond)
		r.locked(func() { r.names[3] = "job" })
		r.shows("10.0.0.4 80 1 allowed", "job 80 1 allowed")
		r.locked(func() { r.names[3] = "next" })
		r.count(3, 80, tally.Seen)
		r.shows("10.0.0.4 80 1 allowed", "job 80 1 allowed", "next 80 1 allowed")
	})
}

func TestFailedCallsAreRepeated(t *testing.T) {
	withRig(t, func(r *rig) {
		r.set("default deny")
		r.count(1, 80, tally.Denied)
		r.watch(api.FlowsRequest{})
		r.locked(func() { r.breakers[0](); r.breakers[1]() })
		if r.after(500 * time.Millisecond); len(r.last.Notes) != 2 {
			t.Errorf("want a note for each host: %q", r.last.Notes)
		}
		r.count(1, 80, tally.Denied)
		if r.shows("web 80 2 denied default deny"); len(r.last.Notes) > 0 {
			t.Errorf("notes are left: %q", r.last.Notes)
		}
	})
}

// A scan does not displace another client's older denial, and all denials expire.
func TestDenialsAreBounded(t *testing.T) {
	withRig(t, func(r *rig) {
		once := api.FlowsRequest{Denied: true, For: time.Millisecond}
		r.set("default deny")
		r.count(1, 80, tally.Denied)
		r.watch(once)
		r.shows("web 80 1 denied default deny")
		for port := range 2 * maxDenials {
			r.count(2, port, tally.Denied)
		}
		r.sources[1].counts = nil
		r.watch(once)
		if got := r.after(keepDenials + time.Second); len(got) != maxDenials || got[len(got)-1] != "web 80 1 denied default deny" ||
			!r.last.Sampled || !strings.Contains(fmt.Sprint(r.last.Notes), "db@h") {
			t.Errorf("%d flows up to %q, with the notes %q", len(got), got[len(got)-1], r.last.Notes)
		}
		r.watch(once)
		if r.shows(); r.last.Sampled {
			t.Error("the flows are still sampled")
		}
	})
}

// Packets that were dropped although the rules allow them are neither denied nor allowed.
func TestDropsWithoutRule(t *testing.T) {
	withRig(t, func(r *rig) {
		r.set("group web name web\nallow web -> * tcp 80\ndefault deny")
		r.watch(api.FlowsRequest{})
		r.count(1, 80, tally.Seen, tally.Denied)
		r.count(1, 81, tally.Seen, tally.Denied)
		r.shows("web 81 1 denied default deny")
	})
}

func TestLastingDenials(t *testing.T) {
	withRig(t, func(r *rig) {
		go func() { // like Run, whose ticker is not simulated
			for ctx := r.t.Context(); wait.Sleep(ctx, idleInterval); {
				r.recorders[0].collect(ctx, 0)
			}
		}()
		r.after(time.Second)
		try := func(times int, every time.Duration, from byte, ports ...int) {
			for range times {
				for _, port := range ports {
					r.count(from, port, tally.Denied)
				}
				r.after(every)
			}
		}
		has := func(when string, n int, text string) {
			r.t.Helper()
			var d api.Description
			if r.recorders[0].Describe(r.t.Context(), &d); len(d.Problems) != n || !strings.Contains(fmt.Sprint(d.Problems), text) {
				r.t.Errorf("%s: want %d problems with %q: %v", when, n, text, d.Problems)
			}
		}
		r.set("deny * -> * tcp 81\ndefault deny")
		try(5, 10*time.Second, 1, 80)
		has("after a short while", 0, "")
		r.after(maxPause)
		try(3, 2*time.Minute, 1, 80)
		has("after rare attempts", 0, "")
		try(2, time.Minute, 1, 80)
		has("after two attempts", 1, "denying web -> db tcp/80 since 2000-01-01 00:08:30 UTC (default deny)")
		r.after(time.Minute)
		has("after the last attempt", 0, "")

		for from := byte(10); from < 14; from++ {
			r.locked(func() { r.names[from] = "job" })
			try(1, 20*time.Second, from, 81)
		}
		has("with a new address each time", 1, "job -> db tcp/81 since 2000-01-01 00:11:30 UTC (line 1: deny * -> * tcp 81)")
		r.set("allow * -> * tcp 81\ndefault deny")
		r.after(idleInterval)
		has("once it is allowed", 0, "")

		try(2, time.Minute, 1, 1, 2, 3, 4, 5, 6, 7, 8)
		has("with many ports", maxLasting+1, "more flows")
		r.set(filter.Audited("default deny"))
		try(3, time.Minute, 1, 1)
		has("in an audit", 0, "")
	})
}
