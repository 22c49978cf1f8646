package netnstests

import (
	"context"
	"encoding/json"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// surveyedHost is an element of Hosts in the answer of GET /survey.
type surveyedHost struct {
	NickName, Silent string
	Containers       []struct{ Rate surveyedRate }
	Links            []struct {
		NickName, Path string
		Rate           surveyedRate
	}
}

type surveyedRate struct{ Sent, Received float64 }

// survey returns what a root's host knows of all hosts, with rates, by nickname.
func (g *gate) survey(t *testing.T) map[string]surveyedHost {
	t.Helper()
	resp, err := clientOf(filepath.Join(g.RunDir, "weave-api.sock")).Get("http://weave/survey?rates=true")
	must(t, err)
	defer resp.Body.Close()
	var answer struct{ Hosts []surveyedHost }
	must(t, json.NewDecoder(resp.Body).Decode(&answer))
	hosts := map[string]surveyedHost{}
	for _, h := range answer.Hosts {
		hosts[h.NickName] = h
	}
	return hosts
}

// The rates of containers and links agree with iperf3's within 5 %, at both ends, on the kernel path and in user space.
func TestSurveyRates(t *testing.T) {
	area.In(t, area.Long)
	t.Parallel()
	needs(t, "iperf3")
	n := newClientNet(t, "root root user")
	paths := map[int]string{2: "kernel", 3: "direct"}
	eventually(t, settle, func() error {
		type result struct {
			host int
			bits float64
			err  error
		}
		results := make(chan result, len(paths))
		for host := range paths {
			go func() {
				bits, err := pacedStream(t.Context(), n.parties["web1"].ns, n.parties[fmt.Sprint("web", host)], host*20)
				results <- result{host, bits, err}
			}()
		}
		shown := map[string][]float64{}
		for range 3 { // the median hides the start of the streams
			for name, h := range n.gates[0].survey(t) {
				for _, c := range h.Containers {
					shown[name+" container"] = append(shown[name+" container"], max(c.Rate.Sent, c.Rate.Received))
				}
				for _, l := range h.Links {
					key := fmt.Sprint(name, " ", l.Path, " ", l.NickName)
					shown[key+" sent"], shown[key+" received"] = append(shown[key+" sent"], l.Rate.Sent), append(shown[key+" received"], l.Rate.Received)
				}
			}
		}
		want := map[string]float64{}
		var failed error
		for range paths {
			r := <-results
			if r.err != nil {
				failed = r.err
			}
			want["host1 container"] += r.bits
			for _, format := range []string{"host%[1]d container", "host1 %[2]s host%[1]d sent", "host%[1]d %[2]s host1 received"} {
				want[fmt.Sprintf(format, r.host, paths[r.host])] = r.bits
			}
		}
		if failed != nil {
			return failed
		}
		for key, bits := range want {
			if slices.Sort(shown[key]); len(shown[key]) != 3 || math.Abs(shown[key][1]/bits-1) > 0.05 {
				return fmt.Errorf("%s: iperf3 has %.0f b/s, and the survey %.0f", key, bits, shown[key])
			}
			t.Logf("%s: %.3f of iperf3's rate", key, shown[key][1]/bits)
		}
		return nil
	})
	eventually(t, soon, func() error {
		if r := n.gates[1].Run(t.Context(), nil, "", "nft", "list", "tables"); r.RC != 0 || strings.Contains(r.Stdout, "meter") {
			return fmt.Errorf("the kernel still counts while nobody looks: %v", r)
		}
		return nil
	})
}

// pacedStream sends TCP at a rate in Mb/s for four seconds, and returns the bits per second that iperf3 received.
func pacedStream(ctx context.Context, from *lab.NS, to party, rate int) (float64, error) {
	var server sync.WaitGroup
	defer server.Wait()
	ctx, cancel := context.WithTimeout(ctx, settle)
	defer cancel()
	server.Go(func() { to.ns.Run(ctx, nil, "", "iperf3", "-s", "-1") })
	for {
		r := from.Run(ctx, nil, "", "iperf3", "-c", to.ip, "-b", fmt.Sprint(rate, "M"), "-l", "64K", "-t", "4", "-J")
		var report struct {
			End struct {
				Received struct {
					Bits float64 `json:"bits_per_second"`
				} `json:"sum_received"`
			}
		}
		if json.Unmarshal([]byte(r.Stdout), &report) == nil && report.End.Received.Bits > 0 {
			return report.End.Received.Bits, nil
		}
		if ctx.Err() != nil { // until then the server may still be starting
			return 0, fmt.Errorf("iperf3 measured nothing: %v", r)
		}
	}
}
