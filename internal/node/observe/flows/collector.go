package flows

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
	"weave.example/weave/stack/filter"
)

const (
	maxReport = 32 << 20               // bytes
	gather    = 100 * time.Millisecond // an update waits so long for the reports of more hosts
	askAgain  = time.Second            // after a call has failed; also how often the members are read
	overtime  = time.Minute            // for the last reports of a stream with an end
)

// Collector gathers the flows of all hosts.
type Collector struct {
	// Open is calls.Calls.Open.
	Open func(ctx context.Context, to peer.Name, method string, request []byte, hold time.Duration) io.ReadCloser
	// Members returns the nicknames of all hosts, reachable or not.
	Members   func() map[peer.Name]string
	Catalogue func() api.Catalogue
	Directory func() *directory.Directory
	Services  func() ([]api.ClusterService, error) // as in Host
}

// WatchFlows implements api.WatchFlows.
func (c *Collector) WatchFlows(_ context.Context, q api.FlowsRequest) (api.Events[api.FlowsUpdate], error) {
	doubts, err := c.check(q)
	if err != nil {
		return nil, err
	}
	return func(ctx context.Context, send func(api.FlowsUpdate) error) error {
		return c.watch(ctx, q, func(u api.FlowsUpdate) error {
			u.Notes = append(u.Notes, doubts...)
			return send(u)
		})
	}, nil
}

// check refuses a wrong request. An unknown end is only a doubt, because a container may have ended or be about to start.
func (c *Collector) check(q api.FlowsRequest) (doubts []string, err error) {
	if q.For < 0 {
		return nil, api.Invalid("the time to watch is negative; give one such as 30s or 10m")
	}
	if q.Label != "" && !filter.ValidLabel(q.Label) {
		return nil, api.Invalid(fmt.Sprintf("%q is not the key of a label; give one such as tier, without a value", q.Label))
	}
	if c.Services != nil && !q.Denied {
		if _, err := c.Services(); err != nil {
			doubts = append(doubts, "some flows may be listed under a ClusterIP too: "+err.Error())
		}
	}
	d := c.Directory()
	doubt := func(format, text string, match func(directory.Entry) bool) {
		if !slices.ContainsFunc(d.Entries, match) {
			doubts = append(doubts, fmt.Sprintf(format, text))
		}
	}
	for _, text := range q.Ends {
		if _, isAddress := parseSubnet(text); !isAddress {
			if before, _, _ := strings.Cut(text, "/"); net.ParseIP(before) != nil {
				return nil, api.Invalid(fmt.Sprintf("invalid subnet %q, should be like 10.32.1.0/24 or fd00:1::/64", text))
			}
			doubt("nothing in the network is called %q now; see 'weave ps --all-hosts'", text, func(e directory.Entry) bool {
				return selects(text, e, d.Networks)
			})
		}
	}
	if q.Label != "" {
		doubt("no container has the label %q now", q.Label, func(e directory.Entry) bool { return e.Labels[q.Label] != "" })
	}
	return doubts, c.Catalogue().CheckNetwork(q.Network)
}

// watch sends updates until all hosts have watched for q.For, ctx ends or send fails.
func (c *Collector) watch(ctx context.Context, q api.FlowsRequest, send func(api.FlowsUpdate) error) error {
	ctx, cancel := context.WithCancel(ctx)
	b, done := newBoard(), make(chan struct{})
	go func() {
		defer close(done)
		c.fill(ctx, q, b)
	}()
	defer func() { cancel(); <-done }()
	for last := false; !last; {
		select {
		case <-b.changed:
			wait.Sleep(ctx, gather)
		case <-done:
			last = true
		}
		if ctx.Err() != nil {
			return ctx.Err()
		}
		for _, u := range split(b.update(), last) {
			if err := send(u); err != nil {
				return err
			}
		}
	}
	return nil
}

// split divides an update into events that any client can buffer. With done, the last one ends the stream.
func split(u api.FlowsUpdate, done bool) (events []api.FlowsUpdate) {
	const perEvent = 1024
	for len(u.Flows) > perEvent {
		part := u
		part.Flows, part.Notes, u.Flows, u.Gone = u.Flows[:perEvent], slices.Clip(u.Notes), u.Flows[perEvent:], nil
		events = append(events, part)
	}
	u.Done = done
	return append(events, u)
}

// fill follows all members, also those that join later, until they have watched for q.For or ctx ends.
func (c *Collector) fill(ctx context.Context, q api.FlowsRequest, b *board) {
	asking := ctx // ends when no more calls start
	if q.For > 0 {
		var stopAsking, stop context.CancelFunc
		asking, stopAsking = context.WithTimeout(ctx, q.For)
		defer stopAsking()
		ctx, stop = context.WithDeadline(ctx, time.Now().Add(q.For).Add(overtime))
		defer stop()
	}
	var all sync.WaitGroup
	defer all.Wait()
	calls := map[peer.Name]chan struct{}{} // each is closed when its call has failed
	for again := true; again; again = wait.Sleep(asking, askAgain) {
		if end, _ := asking.Deadline(); q.For > 0 {
			q.For = max(time.Until(end), time.Millisecond)
		}
		request, _ := json.Marshal(q) // plain data
		members := c.Members()
		for host, nickname := range members {
			if calls[host] == nil {
				b.await(host)
			} else if !wait.IsClosed(calls[host]) {
				continue
			}
			failed := make(chan struct{})
			calls[host] = failed
			all.Go(func() {
				reply := c.Open(ctx, host, Method, request, api.SurveyInterval(len(members)/10))
				defer reply.Close()
				label := cmp.Or(nickname, host.String())
				if err := read(reply, host, label, b); err != nil { // calls know the nicknames of reachable hosts only
					b.note(host, "flows are missing: "+strings.Replace(err.Error(), host.String(), label, 1))
					close(failed)
				}
			})
		}
		for host, failed := range calls {
			if _, stays := members[host]; !stays && wait.IsClosed(failed) {
				delete(calls, host)
				b.note(host, "")
			}
		}
	}
}

// read posts a host's reports until its reply ends.
func read(reply io.Reader, host peer.Name, label string, b *board) error {
	lines := bufio.NewScanner(reply)
	lines.Buffer(nil, maxReport)
	for first := true; lines.Scan(); first = false {
		var r report
		if err := json.Unmarshal(lines.Bytes(), &r); err != nil {
			return cmp.Or(lines.Err(), fmt.Errorf("%s sends a report that this host cannot read: %w", label, err))
		}
		if b.post(host, r, first, time.Now()); r.Fault != "" {
			r.Fault = fmt.Sprintf("flows are missing: %s cannot count them: %s", label, r.Fault)
		}
		b.note(host, r.Fault)
	}
	return lines.Err()
}
