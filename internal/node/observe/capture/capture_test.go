package capture

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/peer"
)

func mac(n byte) [6]byte { return [6]byte{2, 0, 0, 0, 0, n} }

// frame returns an IPv4 frame between the stations with these numbers.
func frame(from, to byte, src, dst string) []byte {
	a, b := mac(from), mac(to)
	return slices.Concat(b[:], a[:], []byte{8, 0, 0x45}, make([]byte, 11), netip.MustParseAddr(src).AsSlice(), netip.MustParseAddr(dst).AsSlice())
}

func prefixes(text string) []netip.Prefix { return []netip.Prefix{netip.MustParsePrefix(text + "/12")} }

func testSurvey() api.Survey {
	return api.Survey{
		Hosts: []api.Host{
			{Name: "02:00:00:00:00:a1", NickName: "h1", Addresses: prefixes("10.32.0.100"), Containers: []api.Interface{
				{ID: "id-web", Name: "web", MAC: "02:00:00:00:00:01", Addresses: prefixes("10.32.0.1")},
			}},
			{Name: "02:00:00:00:00:a2", NickName: "h2", Containers: []api.Interface{
				{ID: "id-h2", Name: "h2", MAC: "02:00:00:00:00:02", Addresses: prefixes("10.32.0.2")},
			}},
		},
		Clients: []api.ClientStatus{{Name: "phone", Addresses: []netip.Addr{netip.MustParseAddr("10.32.0.9")}}},
	}
}

func drained(t *testing.T, b *backlog) (all []api.CaptureEvent) {
	t.Helper()
	b.close()
	if err := b.drain(t.Context(), func(events []api.CaptureEvent) error { all = append(all, events...); return nil }); err != nil {
		t.Fatal(err)
	}
	return all
}

func TestFullBacklogCountsDrops(t *testing.T) {
	b, data := newBacklog(0), make([]byte, 64<<10)
	for range 1000 {
		b.add(&api.CapturedPacket{Interface: 3, Data: data})
	}
	events := drained(t, b)
	if kept, dropped := len(events)-1, events[0].Dropped[3]; kept != maxBacklog/len(data) || kept+int(dropped) != 1000 {
		t.Errorf("kept %d and dropped %d of 1000", kept, dropped)
	}
}

func TestBacklogSortsRecentPackets(t *testing.T) {
	b := newBacklog(time.Hour)
	for _, second := range []int64{2, 3, 1} {
		b.add(&api.CapturedPacket{Time: time.Unix(second, 0)})
	}
	if batch, due, _ := b.take(); batch != nil || due == nil {
		t.Errorf("took %d packets before their time", len(batch))
	}
	if events := drained(t, b); len(events) != 3 || !slices.IsSortedFunc(events, func(a, b api.CaptureEvent) int { return a.Packet.Time.Compare(b.Packet.Time) }) {
		t.Errorf("not sorted: %v", events)
	}
}

func TestComments(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := newLabeller(testSurvey())
		d.segments = []uint16{0}
		check := func(data []byte, want string, wait time.Duration) {
			t.Helper()
			p, began := &api.CapturedPacket{Data: data, Comment: "from the host"}, time.Now()
			if d.comment(t.Context(), p); p.Comment != want || time.Since(began) != wait {
				t.Errorf("%q after %v, want %q after %v", p.Comment, time.Since(began), want, wait)
			}
		}
		check(frame(1, 2, "10.32.0.1", "10.32.0.2"), "web@h1 -> h2@h2", 0)
		check(frame(7, 0xa1, "10.32.0.9", "10.32.0.100"), "phone -> h1", 0)
		check(frame(1, 0xa1, "10.32.0.1", "192.0.2.1"), "web@h1 -> 192.0.2.1 via h1", 0)
		check(frame(1, 2, "10.32.0.1", "10.32.0.2")[:20], "web@h1 -> h2@h2", 0)
		check([]byte{1}, "", 0)

		// A new container has the address of an old one.
		time.AfterFunc(time.Second, func() {
			c := api.Interface{Name: "new", MAC: "02:00:00:00:00:03", Addresses: prefixes("10.32.0.2")}
			d.update([]api.Host{{NickName: "h2", Containers: []api.Interface{c}}}, nil)
		})
		check(frame(3, 1, "10.32.0.2", "10.32.0.1"), "new@h2 -> web@h1", time.Second)

		// Stations that the survey never names delay a capture a few times only.
		for i, wait := range []time.Duration{surveyDelay, surveyDelay, surveyDelay, 0, 0} {
			check(frame(byte(20+i), 1, "10.32.0.50", "10.32.0.1"), "10.32.0.50 -> web@h1", wait)
			check(frame(byte(20+i), 1, "10.32.0.50", "10.32.0.1"), "10.32.0.50 -> web@h1", 0)
		}
	})
}

func TestPlan(t *testing.T) {
	for _, c := range []struct{ target, filter, want string }{
		{"all", "host phone or h1 or web", "h1 h2 "},
		{"h1", "", "h1 "},
		{"web", "", "h1 id-web"},
		{"h2@h2", "", "h2 id-h2"},
		{"h2", "", `"h2" is ambiguous; choose one of: h2@h2, 02:00:00:00:00:a2 (a host)`},
		{"db", "", `no container is called "db"`},
		{"web", "host db", `invalid filter: "db" is no address`},
	} {
		hosts, req, err := plan(testSurvey(), api.CaptureRequest{Target: c.target, Filter: c.filter})
		got := ""
		for _, h := range hosts {
			got += h.Label() + " "
		}
		if got += req.Container; err == nil && got != c.want || err != nil && !strings.HasPrefix(err.Error(), c.want) {
			t.Errorf("%s %s: %q, %v; want %q", c.target, c.filter, got, err, c.want)
		}
	}
}

func TestMalformedEventsEndAFeed(t *testing.T) {
	for name, e := range map[string]api.CaptureEvent{
		"packet of no interface": {Packet: &api.CapturedPacket{Interface: 1}},
		"packet above snaplen":   {Packet: &api.CapturedPacket{Data: make([]byte, 97), Length: 97}},
		"drops of no interface":  {Dropped: map[int]uint64{-1: 1}},
		"interface out of turn":  {Opened: &api.CapturedInterface{Index: 5}},
	} {
		var reply bytes.Buffer
		_ = api.WriteCaptureEvents(&reply, api.CaptureEvent{Opened: &api.CapturedInterface{}}, e)
		if err := (&feed{merger: newMerger(96, false), host: "h2"}).read(&reply); err == nil || err.Error() != "h2 sends a malformed capture" {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// A fixedSurvey never changes.
type fixedSurvey api.Survey

func (s fixedSurvey) Survey(context.Context, bool) (api.Survey, error)              { return api.Survey(s), nil }
func (fixedSurvey) WatchSurvey(context.Context, func(api.SurveyUpdate) error) error { return nil }

func TestHostsThatFailCauseWarnings(t *testing.T) {
	survey := testSurvey()
	survey.Hosts = append(survey.Hosts, api.Host{Name: "02:00:00:00:00:a3", Silent: "h3 runs an earlier release"})
	c := &Collector{Survey: fixedSurvey(survey)}
	c.Open = func(_ context.Context, to peer.Name, _ string, _ []byte, _ time.Duration) io.ReadCloser {
		r, w := io.Pipe()
		go func() {
			if to[5] == 0xa1 {
				_ = api.WriteCaptureEvents(w, api.CaptureEvent{Started: true})
			}
			w.CloseWithError(errors.New(to.String()[15:] + " fails"))
		}()
		return r
	}
	var warnings []string
	send := func(events []api.CaptureEvent) error {
		for _, e := range events {
			if e.Warning != "" {
				warnings = append(warnings, e.Warning)
			}
		}
		return nil
	}
	err := c.Capture(t.Context(), api.CaptureRequest{Target: "all"}, send)
	if slices.Sort(warnings); err != nil || !slices.Equal(warnings, []string{"capture on h1: a1 fails", "capture on h2: a2 fails", "h3 runs an earlier release"}) {
		t.Errorf("all: %q, %v", warnings, err)
	}
	if err := c.Capture(t.Context(), api.CaptureRequest{Target: "h1"}, send); err == nil || err.Error() != "capture on h1: a1 fails" {
		t.Errorf("one host: %v", err)
	}
}

func TestSourceEnforcesItsLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		self, other := peer.Name(mac(1)), peer.Name(mac(2))
		s := &Source{Self: self, Label: func(peer.Name) string { return "h1" }, Ports: &ports.Ports{}, Log: slog.New(slog.DiscardHandler)}
		serve := func(from peer.Name, request, want string, after time.Duration) {
			began := time.Now()
			err := s.Serve(t.Context(), from, []byte(request), io.Discard)
			if took := time.Since(began); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) || took != after {
				t.Errorf("%s: %v after %v, want %q after %v", request, err, took, want, after)
			}
		}
		const endless, minute = `{"Snaplen":96}`, `{"Snaplen":96,"Duration":60000000000}`
		serve(other, endless, "h1 does not allow captures", 0)
		serve(self, minute, "", time.Minute)
		s.Allow(time.Second)
		serve(other, endless, "h1 does not allow captures", time.Second)
		s.Allow(2 * time.Hour)
		serve(other, `{"Snaplen":999999}`, "snaplen", 0)
		serve(other, `{"Snaplen":96,"Filter":"host web"}`, "invalid filter", 0)
		for range maxRemote {
			go serve(other, minute, "", time.Minute)
		}
		synctest.Wait()
		serve(other, minute, "runs 4 captures for other hosts already", 0)
		serve(self, minute, "", time.Minute)
		synctest.Wait()
		serve(other, endless, "after an hour", time.Hour)
	})
}
