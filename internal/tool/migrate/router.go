package migrate

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/dataplane"
	"weave.example/weave/runtime"
)

// A router is the address of Weave Net's HTTP interface: IP:port, or the path of a socket.
type router string

const (
	defaultRouter router = launch.DefaultHTTP
	routerTimeout        = 5 * time.Second
)

// call sends a request, and decodes the JSON of the answer into reply unless that is nil.
func (r router) call(ctx context.Context, method, path string, reply any) error {
	network := "tcp"
	if strings.HasPrefix(string(r), "/") {
		network = "unix"
	}
	c := http.Client{Timeout: routerTimeout, Transport: &http.Transport{
		DisableKeepAlives: true,
		DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, network, string(r))
		},
	}}
	req, err := http.NewRequestWithContext(ctx, method, "http://localhost"+path, nil)
	if err != nil {
		return err
	}
	req.Header.Set("Accept", "application/json")
	resp, err := c.Do(req)
	if err != nil {
		return fmt.Errorf("no answer from Weave Net at %s: %w", r, errors.Unwrap(err))
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err == nil && resp.StatusCode >= http.StatusMultipleChoices {
		err = fmt.Errorf("%s: %.200s", resp.Status, bytes.TrimSpace(body))
	}
	if err == nil && reply != nil {
		err = json.Unmarshal(body, reply)
	}
	if err != nil {
		return fmt.Errorf("%s %s of Weave Net: %w", method, path, err)
	}
	return nil
}

// report returns the router's report. weave's own has the same form and address, and is an error.
func (r router) report(ctx context.Context) (report report, err error) {
	if err = r.call(ctx, http.MethodGet, "/report", &report); err == nil && strings.HasPrefix(report.Router.Interface, dataplane.TapName) {
		err = fmt.Errorf("weave answers at %s in place of Weave Net: run 'weave stop'", r)
	}
	return report, err
}

// allocations returns this host's addresses.
func (r router) allocations(ctx context.Context) (all []allocation, err error) {
	var reply struct {
		Owned []struct {
			ContainerID string
			Addrs       []netip.Prefix
		}
	}
	err = r.call(ctx, http.MethodGet, "/ip", &reply)
	for _, o := range reply.Owned {
		for _, p := range o.Addrs {
			all = append(all, allocation{o.ContainerID, p})
		}
	}
	return all, err
}

// claim allocates an address, even if the owner of its range is out of reach.
func (r router) claim(ctx context.Context, a allocation) error {
	owner := a.Owner
	if a.anonymous() {
		owner = api.Anonymous
	}
	return r.call(ctx, http.MethodPut, fmt.Sprintf("/ip/%s/%s?noErrorOnUnknown=true&check-alive=%t", url.PathEscape(owner), a.Address, runtime.IsEngineID(owner)), nil)
}

func (r router) free(ctx context.Context, a allocation) error {
	return r.call(ctx, http.MethodDelete, fmt.Sprintf("/ip/%s/%s", url.PathEscape(a.Owner), a.Address.Addr()), nil)
}

// entries implements catalogue.
func (r router) entries(ctx context.Context) ([]entry, error) {
	report, err := r.report(ctx)
	if report.DNS == nil {
		return nil, err
	}
	return liveEntries(report.DNS.Entries), err
}

// add implements catalogue.
func (r router) add(ctx context.Context, owner string, b binding) error {
	return r.call(ctx, http.MethodPut, fmt.Sprintf("%s&check-alive=%t", namePath(owner, b), runtime.IsEngineID(owner)), nil)
}

// remove implements catalogue.
func (r router) remove(ctx context.Context, owner string, b binding) error {
	return r.call(ctx, http.MethodDelete, namePath(owner, b), nil)
}

func namePath(owner string, b binding) string {
	return fmt.Sprintf("/name/%s/%s?fqdn=%s", url.PathEscape(owner), b.Addr, url.QueryEscape(b.Name))
}
