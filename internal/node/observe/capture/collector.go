package capture

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"strings"
	"sync"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/directory"
	"weave.example/weave/peer"
)

const (
	// callHold is how often a quiet capture checks that the other host is there. A host ends a capture 9 s after it has lost its caller.
	callHold = 2 * time.Second
	// startTimeout limits how long a host may take to open its interfaces.
	startTimeout = 30 * time.Second
)

// Collector runs the captures that this host's control socket asks for.
type Collector struct {
	Source *Source
	Survey interface {
		Survey(ctx context.Context, rates bool) (api.Survey, error)
		WatchSurvey(ctx context.Context, send func(api.SurveyUpdate) error) error
	}
	Open func(ctx context.Context, to peer.Name, method string, request []byte, hold time.Duration) io.ReadCloser // see package calls
}

// Operations returns the operations of `weave capture`.
func (c *Collector) Operations() []api.Handler {
	return []api.Handler{
		api.Capture.By(func(_ context.Context, q api.CaptureRequest) (api.Events[[]api.CaptureEvent], error) {
			return func(ctx context.Context, send func([]api.CaptureEvent) error) error { return c.Capture(ctx, q, send) }, nil
		}),
		api.Action(api.AllowCaptures, func(_ context.Context, q api.CapturePermission) error {
			c.Source.Allow(*q.For)
			return nil
		}),
	}
}

// Capture implements api.Capture. A host that fails causes a warning while others go on, and an error if it is the only one.
func (c *Collector) Capture(ctx context.Context, r api.CaptureRequest, send func([]api.CaptureEvent) error) error {
	survey, err := c.Survey.Survey(ctx, false)
	if err != nil {
		return err
	}
	hosts, req, err := plan(survey, r)
	if err != nil {
		return api.Invalid(err.Error())
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	names := newLabeller(survey)
	running.Go(func() {
		_ = c.Survey.WatchSurvey(ctx, func(u api.SurveyUpdate) error { // if it fails, later containers have no names
			names.update(u.Hosts, u.Catalogue)
			return nil
		})
	})
	m := newMerger(req.Snaplen, r.BothEnds)
	text, _ := json.Marshal(req) // plain data
	starts, ends := make(chan error, len(hosts)), make(chan error, len(hosts))
	for _, h := range hosts {
		running.Go(func() {
			f := &feed{merger: m, host: h.Label(), started: func() { starts <- nil }}
			err := c.call(ctx, h, text, f)
			if f.started != nil {
				starts <- cmp.Or(err, fmt.Errorf("%s has not started to capture", f.host))
				err = nil
			}
			ends <- err
		})
	}
	if err := awaitStart(m.backlog, starts, len(hosts)); err != nil {
		return err
	}
	var failure error
	running.Go(func() {
		defer m.backlog.close()
		for range hosts {
			if err := <-ends; len(hosts) == 1 {
				failure = err
			} else if err != nil {
				m.backlog.announce(api.CaptureEvent{Warning: err.Error()})
			}
		}
	})
	if err := m.backlog.drain(ctx, func(events []api.CaptureEvent) error { return send(names.annotate(ctx, events)) }); err != nil {
		return err
	}
	return failure
}

// call passes a host's events to a feed until its capture ends.
func (c *Collector) call(ctx context.Context, h *api.Host, request []byte, f *feed) error {
	if h.Silent != "" {
		return errors.New(h.Silent)
	}
	name, err := peer.ParseName(h.Name)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	late, started := time.AfterFunc(startTimeout, cancel), f.started
	defer late.Stop()
	f.started = func() { late.Stop(); started() }
	reply := c.Open(ctx, name, Method, request, callHold)
	defer reply.Close()
	switch err = f.read(reply); {
	case ctx.Err() != nil && f.started != nil:
		return fmt.Errorf("%s takes too long to start a capture; name one container", f.host)
	case err != nil && !strings.HasPrefix(err.Error(), f.host+" "):
		return fmt.Errorf("capture on %s: %w", f.host, err)
	}
	return err
}

// awaitStart waits until each host has started or failed. It returns an error if all have failed.
func awaitStart(b *backlog, starts <-chan error, hosts int) error {
	var failures []error
	for range hosts {
		if err := <-starts; err != nil {
			failures = append(failures, err)
			b.announce(api.CaptureEvent{Warning: err.Error()})
		}
	}
	if len(failures) == hosts {
		return errors.Join(failures...)
	}
	b.announce(api.CaptureEvent{Started: true})
	return nil
}

// plan returns the hosts of a capture and the request for them, or an error for users.
func plan(s api.Survey, r api.CaptureRequest) (hosts []*api.Host, req request, err error) {
	req = request{Filter: r.Filter, Snaplen: cmp.Or(r.Snaplen, api.MaxSnaplen), Duration: r.Duration, Names: map[string][]netip.Addr{}}
	d := directory.FromSurvey(s)
	if hosts, req.Container, err = findTarget(s, d, r.Target); err != nil {
		return nil, req, err
	}
	_, err = req.compile(func(name string) ([]netip.Addr, error) {
		found, _ := d.Find(d.Parse(name))
		req.Names[name] = nil
		for _, e := range found {
			req.Names[name] = append(req.Names[name], e.Addrs()...)
		}
		if req.Names[name] == nil {
			return nil, fmt.Errorf("%q is no address, and names no container, client or exposed host", name)
		}
		return req.Names[name], nil
	})
	return hosts, req, err
}

// findTarget returns the hosts that a user's text names, or a container and its host.
func findTarget(s api.Survey, d *directory.Directory, text string) (hosts []*api.Host, container string, err error) {
	if text == "all" {
		for i := range s.Hosts {
			hosts = append(hosts, &s.Hosts[i])
		}
		return hosts, "", nil
	}
	ref := d.Parse(text)
	found := d.Containers(ref)
	if hosts = s.FindHosts(text); len(hosts) == 0 {
		one, err := d.One(ref, found)
		if err != nil {
			return nil, "", err
		}
		return s.FindHosts(one.Peer), one.ID, nil
	}
	choices := api.Texts(found)
	for _, h := range hosts {
		choices = append(choices, h.Name+" (a host)")
	}
	if len(choices) > 1 {
		return nil, "", fmt.Errorf("%q is ambiguous; choose one of: %s", text, strings.Join(choices, ", "))
	}
	return hosts, "", nil
}
