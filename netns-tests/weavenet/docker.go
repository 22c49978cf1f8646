package weavenet

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os"
	"slices"
	"strings"
)

// Wait is the program /w/w, for an image with a shell. It waits for ethwe and its multicast route, and then runs its arguments.
const Wait = `#!/bin/sh
until grep -q '^ethwe.000000E0' /proc/net/route; do sleep 0.05; done
exec "$@"
`

// A container is a part of the output of docker inspect.
type container struct {
	ID, Name, Path, HostsPath string

	State  struct{ Pid int }
	Config struct {
		Hostname, Domainname string
		Env                  []string
	}
	NetworkSettings struct {
		Networks map[string]struct {
			NetworkID string
			IPAddress netip.Addr
			Aliases   []string
		}
	}
}

func (c container) fqdn() string {
	return strings.TrimSuffix(c.Config.Hostname+"."+c.Config.Domainname, ".")
}

// A network is a part of the output of docker network inspect.
type network struct {
	Driver  string
	Options map[string]string
}

// docker sends a request to Docker, and returns the body of a successful reply.
func (d *daemon) docker(method, path string, body []byte) (io.ReadCloser, error) {
	transport := &http.Transport{DisableKeepAlives: true, DialContext: func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", strings.TrimPrefix(d.dockerAPI, "unix://"))
	}}
	req := must(http.NewRequest(method, "http://docker"+path, bytes.NewReader(body)))
	req.Header.Set("Content-Type", "application/json")
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	if resp.StatusCode >= http.StatusMultipleChoices {
		defer resp.Body.Close()
		text, _ := io.ReadAll(resp.Body)
		return nil, fmt.Errorf("%s %s: %s", method, path, text)
	}
	return resp.Body, nil
}

func (d *daemon) get(path string, reply any) error {
	body, err := d.docker(http.MethodGet, path, nil)
	if err != nil {
		return err
	}
	defer body.Close()
	return json.NewDecoder(body).Decode(reply)
}

func (d *daemon) inspect(id string) (c container, err error) {
	err = d.get("/containers/"+id+"/json", &c)
	return c, err
}

// followDocker claims the addresses of running containers, registers their host names and frees the addresses of other containers. Then
// it follows events in the background.
func (d *daemon) followDocker() {
	events := json.NewDecoder(must(d.docker(http.MethodGet, "/events", nil)))
	var list []struct{ ID string }
	check(d.get("/containers/json", &list))
	var running []container
	for _, item := range list {
		if c, err := d.inspect(item.ID); err == nil {
			running = append(running, c)
		}
	}
	for owner := range d.Owned {
		if len(owner) == 64 && !slices.ContainsFunc(running, func(c container) bool { return c.ID == owner }) {
			d.release(owner, "")
		}
	}
	for _, c := range running {
		for _, p := range bridged(c.State.Pid) {
			warn(d.claim(c.ID, p))
			d.addName(c.ID, p.Addr(), c.fqdn())
		}
	}
	go func() {
		for _, c := range running {
			d.attachProxied(c)
		}
		for {
			var e struct {
				Type, Action string
				Actor        struct{ ID string }
			}
			check(events.Decode(&e))
			switch e.Type + " " + e.Action {
			case "container start":
				if c, err := d.inspect(e.Actor.ID); err == nil {
					d.attachProxied(c)
					d.nameEndpoints(c)
				}
			case "container die":
				d.deleteNames(e.Actor.ID, "", "")
			case "container destroy":
				d.release(e.Actor.ID, "")
			}
		}
	}()
}

func (d *daemon) attachProxied(c container) {
	if d.proxy && c.Path == "/w/w" {
		warn(d.attach(c))
	}
}

// attach connects a container with the one address or subnet in its WEAVE_CIDR, or one of the default subnet, and registers its host name.
func (d *daemon) attach(c container) error {
	p, err := d.addressFor(c)
	if err != nil {
		return err
	}
	if c.Path == "/w/w" {
		hosts := fmt.Appendf(nil, "%s\t%s %s\n127.0.0.1\tlocalhost\n", p.Addr(), c.fqdn(), c.Config.Hostname)
		warn(os.WriteFile("/proc/1/root"+c.HostsPath, hosts, 0o644))
	}
	if err := plug(c.State.Pid, p); err != nil {
		return fmt.Errorf("attach %s: %w", c.Name, err)
	}
	d.addName(c.ID, p.Addr(), c.fqdn())
	return nil
}

func (d *daemon) addressFor(c container) (netip.Prefix, error) {
	for _, v := range c.Config.Env {
		if cidr, ok := strings.CutPrefix(v, "WEAVE_CIDR="); ok {
			cidr, subnet := strings.CutPrefix(cidr, "net:")
			p, err := netip.ParsePrefix(cidr)
			if err != nil {
				return p, err
			}
			if subnet {
				return d.allocate(context.Background(), c.ID, p)
			}
			return p, d.claim(c.ID, p)
		}
	}
	return d.allocate(context.Background(), c.ID, d.subnet)
}

// nameEndpoints registers a container's host name, name and aliases for its addresses in the plugin's networks.
func (d *daemon) nameEndpoints(c container) {
	for _, e := range c.NetworkSettings.Networks {
		var n network
		if d.get("/networks/"+e.NetworkID, &n) == nil && n.Driver == meshDriver && e.IPAddress.IsValid() {
			for _, name := range append(e.Aliases, c.fqdn(), c.Name[1:]+"."+d.domain) {
				d.addName(c.ID, e.IPAddress, name)
			}
		}
	}
}
