package docker

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net/netip"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/network"
	"github.com/moby/moby/client"
	"golang.org/x/sys/unix"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/enginelist"
)

// notFound converts the engines' errors for an unknown container to ErrNoContainer. The status alone does not identify them: for an
// ambiguous ID prefix Docker returns 500 or 400, depending on its version, and Podman's compatible API 404 or 500, depending on the call.
// Podman also returns 500 for a container that is removed during the request.
func (e *Engine) notFound(ref string, err error) error {
	if err == nil {
		return nil
	}
	text := strings.ToLower(err.Error())
	switch {
	case errdefs.IsNotFound(err), strings.Contains(text, "no such container"):
		return enginelist.NotFound(e.name, ref)
	case strings.Contains(text, "multiple ids found"), strings.Contains(text, "more than one result"):
		return enginelist.Ambiguous(e.name, ref)
	}
	return err
}

// Inspect implements runtime.Engine.
func (e *Engine) Inspect(ctx context.Context, ref string) (c runtime.Container, err error) {
	if err := enginelist.CheckRef(e.name, ref); err != nil {
		return c, err
	}
	err = e.Call(ctx, "inspect "+ref, func(ctx context.Context, api *client.Client) (err error) {
		c, err = e.inspect(ctx, api, ref)
		return err
	})
	return c, err
}

func (e *Engine) inspect(ctx context.Context, api *client.Client, ref string) (runtime.Container, error) {
	got, err := api.ContainerInspect(ctx, ref, client.ContainerInspectOptions{})
	if err != nil {
		return runtime.Container{}, e.notFound(ref, err)
	}
	c := convert(e.name, got.Container)
	if c.ID == "" {
		return runtime.Container{}, errors.New("the engine's answer names no container")
	}
	target := c.Joined()
	if target == "" || runtime.IsEngineID(target) {
		return c, nil
	}
	// Engines report the full ID here, but the API's documentation does not promise it.
	if other, err := api.ContainerInspect(ctx, target, client.ContainerInspectOptions{}); err == nil {
		c.NetworkMode = "container:" + other.Container.ID
	}
	return c, nil
}

// List implements runtime.Engine.
func (e *Engine) List(ctx context.Context) (all []runtime.Container, err error) {
	err = e.Call(ctx, "list containers", func(ctx context.Context, api *client.Client) error {
		// Podman's compatible API lists paused containers only with a filter.
		found, err := api.ContainerList(ctx, client.ContainerListOptions{Filters: client.Filters{}.Add("status", "running", "paused")})
		if err != nil {
			return err
		}
		ids := make([]string, len(found.Items))
		for i, item := range found.Items {
			ids[i] = item.ID
		}
		all, err = enginelist.Running(ctx, ids, enginelist.Parallel, func(ctx context.Context, id string) (runtime.Container, error) {
			return e.inspect(ctx, api, id)
		})
		return err
	})
	return all, err
}

// All implements runtime.Inventory. It also names the containers' networks, and does not wait for the end of a start.
func (e *Engine) All(ctx context.Context) (all []runtime.Container, err error) {
	err = e.Call(ctx, "list all containers", func(ctx context.Context, api *client.Client) error {
		found, err := api.ContainerList(ctx, client.ContainerListOptions{All: true})
		for _, item := range found.Items {
			c := runtime.Container{ID: item.ID, Name: ownName(item.ID, item.Names), Engine: e.name, Labels: item.Labels}
			if item.NetworkSettings != nil {
				for _, name := range slices.Sorted(maps.Keys(item.NetworkSettings.Networks)) {
					c.Endpoints = append(c.Endpoints, runtime.Endpoint{Network: name})
				}
			}
			all = append(all, c)
		}
		return err
	})
	return all, err
}

// Joiners returns the containers that use another's network namespace, running or not: all, or those among some IDs. They have only their
// IDs, names, engine, labels and network modes. Unlike Inspect, Joiners does not wait for the end of a start.
func (e *Engine) Joiners(ctx context.Context, ids ...string) (all []runtime.Container, err error) {
	options := client.ContainerListOptions{All: true}
	if len(ids) > 0 {
		options.Filters = client.Filters{}.Add("id", ids...)
	}
	err = e.Call(ctx, "list the containers that share namespaces", func(ctx context.Context, api *client.Client) error {
		found, err := api.ContainerList(ctx, options)
		for _, item := range found.Items {
			c := runtime.Container{
				ID: item.ID, Name: ownName(item.ID, item.Names), Engine: e.name, Labels: item.Labels, NetworkMode: item.HostConfig.NetworkMode,
			}
			if c.Joined() != "" {
				all = append(all, c)
			}
		}
		return err
	})
	return all, err
}

// Preview returns the container of a network's endpoint, with only its ID, name, engine and labels. Unlike Inspect, it does not wait for the end of
// the container's start. Docker names an endpoint after its container.
func (e *Engine) Preview(ctx context.Context, network, endpoint string) (c runtime.Container, err error) {
	err = e.Call(ctx, "find the container of endpoint "+endpoint, func(ctx context.Context, api *client.Client) error {
		net, err := api.NetworkInspect(ctx, network, client.NetworkInspectOptions{})
		if err != nil {
			return err
		}
		for _, one := range net.Network.Containers {
			if one.EndpointID == endpoint {
				c.Name = one.Name
			}
		}
		found, err := api.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: client.Filters{}.Add("name", "^/"+regexp.QuoteMeta(c.Name)+"$")})
		for _, item := range found.Items {
			if slices.Contains(item.Names, "/"+c.Name) {
				c.ID, c.Engine, c.Labels = item.ID, e.name, item.Labels
				return nil
			}
		}
		return cmp.Or(err, runtime.ErrNoContainer)
	})
	return c, err
}

// Kill sends SIGKILL to a container's first process. It is no error if the container is not running.
func (e *Engine) Kill(ctx context.Context, id string) error {
	if err := enginelist.CheckRef(e.name, id); err != nil {
		return err
	}
	return e.Call(ctx, "kill "+id, func(ctx context.Context, api *client.Client) error {
		_, err := api.ContainerKill(ctx, id, client.ContainerKillOptions{Signal: "KILL"})
		if errdefs.IsConflict(err) || (err != nil && strings.Contains(err.Error(), "container state improper")) {
			return nil // not running, as Docker and Podman's compatible API report it
		}
		return e.notFound(id, err)
	})
}

// A Failure is a container that has a restart policy and whose last start has failed. Docker does not try again.
type Failure struct{ ID, Name, Error string }

// Failures lists the containers that Docker has given up on, the oldest first.
func (e *Engine) Failures(ctx context.Context) (all []Failure, err error) {
	err = e.Call(ctx, "list stopped containers", func(ctx context.Context, api *client.Client) error {
		found, err := api.ContainerList(ctx, client.ContainerListOptions{All: true, Filters: client.Filters{}.Add("status", "exited")})
		all = nil
		for _, one := range slices.Backward(found.Items) {
			got, err := api.ContainerInspect(ctx, one.ID, client.ContainerInspectOptions{})
			if err != nil && !errdefs.IsNotFound(err) {
				return err
			}
			if c := got.Container; c.State != nil && c.State.Error != "" && c.HostConfig != nil && !c.HostConfig.RestartPolicy.IsNone() {
				all = append(all, Failure{c.ID, strings.TrimPrefix(c.Name, "/"), c.State.Error})
			}
		}
		return err
	})
	return all, err
}

// Start starts a container.
func (e *Engine) Start(ctx context.Context, ref string) error {
	return e.Call(ctx, "start "+ref, func(ctx context.Context, api *client.Client) error {
		_, err := api.ContainerStart(ctx, ref, client.ContainerStartOptions{})
		return err
	})
}

// convert converts Docker's inspect response. Docker omits parts of it for containers that it could not set up.
func convert(engine string, in container.InspectResponse) runtime.Container {
	c := runtime.Container{
		ID: in.ID, Name: strings.TrimPrefix(in.Name, "/"), Engine: engine,
		HostsPath: in.HostsPath, ResolvPath: in.ResolvConfPath,
	}
	if in.Path != "" { // the effective entrypoint and command, from the image or the user
		c.Entrypoint = append([]string{in.Path}, in.Args...)
	}
	if s := in.State; s != nil && s.Running && !s.Restarting && s.Pid > 0 {
		c.Running, c.PID = true, s.Pid
		c.Health = runtime.HealthOf(string(cmp.Or(s.Health, &container.Health{}).Status), s.Paused)
		c.Started, _ = time.Parse(time.RFC3339Nano, s.StartedAt)
	}
	if conf := in.Config; conf != nil {
		c.Hostname, c.Domain, c.Env, c.Labels = conf.Hostname, conf.Domainname, conf.Env, conf.Labels
		c.Image = conf.Image
		c.Exposed = exposed(conf.ExposedPorts)
		c.StopSignal, c.StopTimeout = signalNumber(cmp.Or(conf.StopSignal, "TERM")), defaultStopTimeout
		if t := conf.StopTimeout; t != nil && *t >= 0 {
			c.StopTimeout = time.Duration(*t) * time.Second
		}
	}
	c.NamedVolume = slices.ContainsFunc(in.Mounts, func(m container.MountPoint) bool { return m.Type == "volume" && runtime.IsNamedVolume(m.Name) })
	if host := in.HostConfig; host != nil {
		c.NetworkMode, c.Runtime = string(host.NetworkMode), host.Runtime
	}
	if n := in.NetworkSettings; n != nil {
		if c.Running {
			c.Sandbox = n.SandboxKey
			c.Ports = published(n.Ports, cmp.Or(in.HostConfig, &container.HostConfig{}).PortBindings)
		}
		for _, name := range slices.Sorted(maps.Keys(n.Networks)) {
			if settings := n.Networks[name]; settings != nil {
				e := runtime.Endpoint{
					ID: settings.EndpointID, Network: name, Aliases: aliases(c, settings), Links: links(settings), Priority: settings.GwPriority,
					Gateway:   settings.Gateway.IsValid() || settings.IPv6Gateway.IsValid(),
					DualStack: settings.IPAddress.IsValid() && settings.GlobalIPv6Address.IsValid(),
				}
				if asked := settings.IPAMConfig; asked != nil {
					e.Fixed = asked.IPv4Address.IsValid() || asked.IPv6Address.IsValid()
				}
				c.Endpoints, c.Aliases = append(c.Endpoints, e), append(c.Aliases, e.Aliases...)
			}
		}
	}
	slices.Sort(c.Aliases)
	c.Aliases = slices.Compact(c.Aliases)
	return c
}

// exposed converts a container's exposed ports.
func exposed(ports network.PortSet) []string {
	var texts []string
	for port := range ports {
		texts = append(texts, port.String())
	}
	return runtime.ExposedPorts(texts)
}

// published lists the ports that Docker has bound, in order. Without its proxy, Docker binds no IPv6 address for a bridge that has only IPv4.
// A port that was asked for at all addresses counts as such all the same.
func published(bound, asked network.PortMap) (list []runtime.PublishedPort) {
	at := func(a netip.Addr) func(network.PortBinding) bool {
		return func(b network.PortBinding) bool { return b.HostIP == a }
	}
	for port, bindings := range bound {
		for _, b := range bindings {
			number, _ := strconv.ParseUint(b.HostPort, 10, 16)
			p := runtime.PublishedPort{Proto: string(port.Proto()), Port: port.Num(), Host: b.HostIP, HostPort: uint16(number)}
			askedAll := slices.Contains(asked[port], network.PortBinding{HostPort: b.HostPort}) || !slices.ContainsFunc(asked[port], at(p.Host))
			if p.Host == netip.IPv4Unspecified() && askedAll && !slices.ContainsFunc(bindings, at(netip.IPv6Unspecified())) {
				p.Host = netip.Addr{}
			}
			list = append(list, p)
		}
	}
	slices.SortFunc(list, func(a, b runtime.PublishedPort) int {
		return cmp.Or(cmp.Compare(a.HostPort, b.HostPort), cmp.Compare(a.Proto, b.Proto), a.Host.Compare(b.Host))
	})
	return list
}

// defaultStopTimeout is how long `docker stop` waits for a container without a timeout of its own.
const defaultStopTimeout = 10 * time.Second

// signalNumber returns the number of a signal in one of Docker's notations, such as 3, QUIT or SIGRTMIN+3. It returns 0 for other texts.
func signalNumber(text string) int {
	name, base := strings.TrimPrefix(strings.ToUpper(text), "SIG"), 0
	if offset, ok := strings.CutPrefix(name, "RTMIN"); ok {
		name, base = cmp.Or(offset, "0"), 34
	} else if offset, ok := strings.CutPrefix(name, "RTMAX"); ok {
		name, base = cmp.Or(offset, "0"), 64
	}
	if n, err := strconv.Atoi(name); err == nil {
		return base + n
	}
	return int(unix.SignalNum("SIG" + name))
}

// links returns the targets of an endpoint's links by their names. A link is TARGET, TARGET:NAME or /TARGET:/CONTAINER/NAME.
func links(n *network.EndpointSettings) map[string]string {
	if len(n.Links) == 0 {
		return nil
	}
	all := map[string]string{}
	for _, link := range n.Links {
		target, name, _ := strings.Cut(strings.ToLower(link), ":")
		all[path.Base(cmp.Or(name, target))] = path.Base(target)
	}
	return all
}

// aliases returns the names that the user gave a container on a network. Which of the two lists has them depends on the engine's version.
func aliases(c runtime.Container, n *network.EndpointSettings) []string {
	var names []string
	for _, name := range slices.Concat(n.Aliases, n.DNSNames) {
		if enginelist.IsUserAlias(c, name) && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}
