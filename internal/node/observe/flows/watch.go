package flows

import (
	"context"
	"encoding/json"
	"io"
	"maps"
	"slices"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
	"weave.example/weave/stack/tally"
)

// Method is the method of package calls that Recorder.Serve implements. Its request is an api.FlowsRequest.
const Method = "flows"

const (
	watchInterval = 500 * time.Millisecond
	// flowsPerSecond is the number of allowed flows that all hosts together send to a watcher. Denials do not wait for their turn.
	flowsPerSecond = 1000
)

// report is one line of a host's reply. The first has the host's recent denials, and each later one what was counted since the one before.
type report struct {
	Now     time.Time      // by the host's clock
	Flows   []api.SeenFlow `json:",omitempty"`
	Sampled []string       `json:",omitempty"` // clients of which flows were left out
	Fault   string         `json:",omitempty"` // why the host cannot count
}

// A watch holds the flows that a caller has not got yet. The Recorder's mutex guards it.
type watch struct {
	api.FlowsRequest
	pending *table
}

// add adds a flow that was counted as kind, if the caller wants it. An audited flow is counted as both Denied and Seen. The latter has all
// its bytes, but is not there unless a caller asks for all traffic. A flow that only a draft denies is counted as Seen alone.
func (w *watch) add(f row, kind tally.Kind) {
	if f.Verdict == api.FlowAudited && !f.draft && w.Denied != (kind == tally.Denied) {
		return
	}
	if f, wanted := selected(&w.FlowsRequest, f); wanted {
		w.pending.add(f)
	}
}

// Serve streams this host's flows. It is a calls.Handler.
func (r *Recorder) Serve(ctx context.Context, _ peer.Name, request []byte, reply io.Writer) error {
	w := &watch{pending: newTable(tally.Size)}
	if err := json.Unmarshal(request, &w.FlowsRequest); err != nil {
		return err
	}
	sent := r.join(ctx, w)
	defer r.leave(w)
	end, out := time.Now().Add(w.For), json.NewEncoder(reply)
	err := out.Encode(sent)
	var turn time.Time // of the allowed flows
	for last := false; err == nil && !last; {
		interval := watchInterval
		if rest := time.Until(end); w.For > 0 && rest <= interval {
			interval, last = rest, true
		}
		if !wait.Sleep(ctx, interval) {
			return ctx.Err()
		}
		all := last || time.Now().After(turn)
		next := r.next(ctx, w, all, last)
		if all {
			turn = time.Now().Add(time.Duration(len(next.Flows)*r.Hosts()) * time.Second / flowsPerSecond)
		}
		if len(next.Flows)+len(next.Sampled) > 0 || next.Fault != sent.Fault {
			sent, err = next, out.Encode(next)
		}
	}
	return err
}

// join starts a watch, and returns its first report.
func (r *Recorder) join(ctx context.Context, w *watch) report {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.collect(ctx, awaitNames)
	r.markOutdated()
	r.watches[w] = true
	r.countTraffic()
	for _, f := range r.denials.rows {
		if f, wanted := selected(&w.FlowsRequest, *f); wanted {
			w.pending.add(f)
		}
	}
	maps.Copy(w.pending.sampled, r.denials.sampled)
	return r.take(w, true)
}

func (r *Recorder) leave(w *watch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.watches, w)
	r.countTraffic()
}

// next returns a watch's next report. The last one waits for no names.
func (r *Recorder) next(ctx context.Context, w *watch, all, last bool) report {
	r.mu.Lock()
	defer r.mu.Unlock()
	if last {
		r.collect(ctx, 0)
	} else if time.Now().After(r.nextRead) {
		r.collect(ctx, awaitNames)
	}
	return r.take(w, all)
}

// take moves a watch's pending flows to a report: all of them, or only the denied ones.
func (r *Recorder) take(w *watch, all bool) report {
	out := report{Now: time.Now(), Sampled: slices.Collect(maps.Keys(w.pending.sampled))}
	if clear(w.pending.sampled); r.fault != nil {
		out.Fault = r.fault.Error()
	}
	for k, f := range w.pending.rows {
		if all || f.Verdict == api.FlowDenied {
			out.Flows = append(out.Flows, f.SeenFlow)
			delete(w.pending.rows, k)
		}
	}
	return out
}
