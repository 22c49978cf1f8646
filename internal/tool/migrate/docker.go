package migrate

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/containerd/errdefs"
	"github.com/moby/moby/api/types/container"
	moby "github.com/moby/moby/client"
	"github.com/moby/moby/client/pkg/versions"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/docker"
	"weave.example/weave/runtime/netlink"
)

const (
	routerProgram = "/home/weave/weaver"
	routerName    = "weave"
	// spareName is the name of a copy that takes the place of the router's container when that is gone. Weave Net's launch removes a stopped
	// one even if it then fails.
	spareName    = "weave-net-spare"
	visitorName  = "weave-net-visitor" // see visit
	droppedLabel = "weave-no-fastdp"   // of a container from dropFastdp
)

// An installation is the container in which Weave Net's script has put the router.
type installation struct {
	container.InspectResponse
	engine *docker.Engine
}

// findInstallation returns the installation, or nil if Docker has none.
func findInstallation(ctx context.Context, engine *docker.Engine) (*installation, error) {
	if in, err := inspectRouter(ctx, engine, routerName); in != nil || err != nil {
		return in, err
	}
	return inspectRouter(ctx, engine, spareName)
}

func inspectRouter(ctx context.Context, engine *docker.Engine, name string) (in *installation, err error) {
	err = engine.Call(ctx, "inspect "+name, func(ctx context.Context, api *moby.Client) error {
		got, err := api.ContainerInspect(ctx, name, moby.ContainerInspectOptions{})
		if c := got.Container; err == nil && c.Path == routerProgram && c.State != nil && c.Config != nil && c.HostConfig != nil {
			in = &installation{c, engine}
		} else if errdefs.IsNotFound(err) {
			return nil
		}
		return err
	})
	return in, err
}

// options returns the router's options, with its password and with the host's paths.
func (in *installation) options() (options, error) {
	args := in.Args
	if in.fastdpDropped() && len(args) > 0 {
		args = args[1:] // the user has not chosen it
	}
	o, err := parseOptions(args)
	if err != nil {
		return nil, err
	}
	o["password"] = []string{cmp.Or(o.get("password"), in.getenv("WEAVE_PASSWORD"))}
	for _, name := range o.among(fileOptions) {
		o[name] = []string{in.hostPath(o.get(name))}
	}
	return o, nil
}

// hostPath returns the host's name for a file that the container mounts, or else path.
func (in *installation) hostPath(path string) string {
	found, longest := path, 0
	for _, m := range in.Mounts {
		if rest, err := filepath.Rel(m.Destination, path); err == nil && filepath.IsLocal(rest) && len(m.Destination) > longest {
			found, longest = filepath.Join(m.Source, rest), len(m.Destination)
		}
	}
	return found
}

func (in *installation) getenv(name string) string {
	value, _ := runtime.Container{Env: in.Config.Env}.Getenv(name)
	return value
}

// release returns the tag of the images that Weave Net's script has chosen.
func (in *installation) release() string {
	image := in.getenv("EXEC_IMAGE")
	return image[strings.LastIndex(image, ":")+1:]
}

// checkAPI returns an error if Docker no longer serves the API version of the router's proxy, without which the router exits.
func (in *installation) checkAPI(ctx context.Context, o options) error {
	needs := cmp.Or(in.getenv("DOCKER_API_VERSION"), "1.24")
	if r := in.release(); strings.HasPrefix(r, "2.") && versions.LessThanOrEqualTo(r, "2.8.1") {
		needs = "1.18"
	}
	var server moby.ServerVersionResult
	err := in.engine.Call(ctx, "ask for the version", func(ctx context.Context, api *moby.Client) (err error) {
		server, err = api.ServerVersion(ctx, moby.ServerVersionOptions{})
		return err
	})
	if err == nil && o.get("proxy") == "true" && versions.LessThan(needs, server.MinAPIVersion) {
		return fmt.Errorf("it needs Docker's API %s, and Docker %s serves only %s and later", needs, server.Version, server.MinAPIVersion)
	}
	return nil
}

// runs reports whether the router ran when it was found. Docker also calls a container running between its failures to start.
func (in *installation) runs() bool { return in.State.Running && !in.State.Restarting }

func (in *installation) fastdpDropped() bool { return in.Config.Labels[droppedLabel] != "" }

// makeSpare creates a stopped copy of the container, with more options and labels. Both mount the same state.
func (in *installation) makeSpare(ctx context.Context, args []string, labels map[string]string) error {
	cfg := *in.Config
	cfg.Image, cfg.Entrypoint, cfg.Cmd, cfg.Labels = in.Image, []string{routerProgram}, slices.Concat(args, in.Args), map[string]string{}
	maps.Copy(cfg.Labels, in.Config.Labels)
	maps.Copy(cfg.Labels, labels)
	if err := cmp.Or(in.takeName(ctx), in.removeOthers(ctx, spareName, visitorName)); err != nil {
		return err
	}
	return in.engine.Call(ctx, "create "+spareName, func(ctx context.Context, api *moby.Client) error {
		if image, _ := api.ImageInspect(ctx, in.Config.Image); image.ID == in.Image { // the script knows its container by the image's name
			cfg.Image = in.Config.Image
		}
		_, err := api.ContainerCreate(ctx, moby.ContainerCreateOptions{Name: spareName, Config: &cfg, HostConfig: in.HostConfig})
		return err
	})
}

// takeName renames a spare that has become the installation.
func (in *installation) takeName(ctx context.Context) error {
	if in.Name != "/"+spareName {
		return nil
	}
	return in.engine.Call(ctx, "rename "+spareName, func(ctx context.Context, api *moby.Client) error {
		_, err := api.ContainerRename(ctx, in.ID, moby.ContainerRenameOptions{NewName: routerName})
		if err == nil {
			in.Name = "/" + routerName
		}
		return err
	})
}

// removeOthers removes the routers' containers with these names, except the installation itself.
func (in *installation) removeOthers(ctx context.Context, names ...string) error {
	for _, name := range names {
		other, err := inspectRouter(ctx, in.engine, name)
		if other != nil && other.ID != in.ID {
			err = other.remove(ctx)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// visitTime is longer than Weave Net takes to forget a peer.
const visitTime = 3 * time.Second

// visit lets a router without containers join Weave Net at target for a moment, from Docker's own network. A router with fastdp drops the
// frames for a lost peer by a flow in the kernel. If it forgets that peer before it sees its containers behind the gateway, the flow stays
// until the topology changes again.
func (in *installation) visit(ctx context.Context, target, password string) error {
	if err := in.removeOthers(ctx, visitorName); err != nil {
		return err
	}
	cfg := container.Config{
		Image: in.Image, Entrypoint: []string{routerProgram}, Env: append(slices.Clone(in.Config.Env), "WEAVE_PASSWORD="+password, "CHECKPOINT_DISABLE=1"),
		Cmd: []string{
			"--name", ports.NewMAC().String(), "--nickname", visitorName, "--no-fastdp", "--no-dns", "--no-discovery", "--docker-api=", "--db-prefix=/", target,
		},
	}
	host := container.HostConfig{Privileged: in.HostConfig.Privileged, Binds: in.HostConfig.Binds, UsernsMode: in.HostConfig.UsernsMode}
	err := in.engine.Call(ctx, "run "+visitorName, func(ctx context.Context, api *moby.Client) error {
		_, err := api.ContainerCreate(ctx, moby.ContainerCreateOptions{Name: visitorName, Config: &cfg, HostConfig: &host})
		if err == nil {
			_, err = api.ContainerStart(ctx, visitorName, moby.ContainerStartOptions{})
		}
		return err
	})
	if err == nil && wait.Sleep(ctx, visitTime) {
		if c, _ := in.engine.Inspect(ctx, visitorName); !c.Running {
			err = errors.New("the container " + visitorName + " has ended early")
		}
	}
	return errors.Join(err, in.removeOthers(ctx, visitorName))
}

func (in *installation) remove(ctx context.Context) error {
	return in.engine.Call(ctx, "remove "+in.Name, func(ctx context.Context, api *moby.Client) error {
		_, err := api.ContainerRemove(ctx, in.ID, moby.ContainerRemoveOptions{Force: true})
		return err
	})
}

// dropFastdp replaces the container by a stopped one with --no-fastdp.
func (in *installation) dropFastdp(ctx context.Context) error {
	if err := in.makeSpare(ctx, []string{"--no-fastdp"}, map[string]string{droppedLabel: "true"}); err != nil {
		return err
	}
	spare, err := inspectRouter(ctx, in.engine, spareName)
	if spare == nil {
		return cmp.Or(err, errors.New("another program has removed the container "+spareName))
	}
	if err = in.remove(ctx); err == nil {
		*in = *spare
	}
	return err
}

// exitTimeout is how long Docker may take to notice that a container's process has ended.
const exitTimeout = 10 * time.Second

// setRestart sets the container's restart policy. It repeats the request after an internal error, which Docker gives while the process is
// ending. A router that cannot run ends again and again.
func (in *installation) setRestart(ctx context.Context, policy string) (err error) {
	update := moby.ContainerUpdateOptions{RestartPolicy: &container.RestartPolicy{Name: container.RestartPolicyMode(policy)}}
	repeating, cancel := context.WithTimeout(ctx, exitTimeout)
	defer cancel()
	wait.Until(repeating, pollInterval, func() bool {
		err = in.engine.Call(ctx, "update weave", func(ctx context.Context, api *moby.Client) error {
			_, err := api.ContainerUpdate(ctx, in.ID, update)
			return err
		})
		return !errdefs.IsInternal(err)
	})
	return err
}

// fitBridge makes a stopped router and the host's devices agree about fastdp. The router refuses to start if they differ. A bridge lacks
// the datapath if weave has created it after a reboot, or if the router has fallen back on a kernel without Open vSwitch.
func (in *installation) fitBridge(ctx context.Context) error {
	if c, err := in.engine.Inspect(ctx, in.ID); err != nil || c.Running {
		return err
	}
	// A router that starts removes the encryption of its last run before the tunnel, which sends in clear meanwhile.
	if err := freeTunnel(); err != nil {
		return err
	}
	o, err := parseOptions(in.Args)
	if err == nil && o.get("no-fastdp") != "true" && netlink.HasLink(config.BridgeName) && !netlink.HasLink(ovsDevice) {
		err = in.dropFastdp(ctx)
	}
	if err == nil && in.fastdpDropped() && !captures() {
		err = removeDevices()
	}
	return err
}

// start starts the router unless it runs, and waits until it is ready.
func (in *installation) start(ctx context.Context, r router) error {
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	if err := cmp.Or(in.fitBridge(ctx), in.takeName(ctx)); err != nil {
		return err
	}
	if err := in.engine.Call(ctx, "start weave", func(ctx context.Context, api *moby.Client) error {
		_, err := api.ContainerStart(ctx, in.ID, moby.ContainerStartOptions{})
		return err
	}); err != nil {
		return err
	}
	var ready bool
	wait.Until(ctx, pollInterval, func() bool {
		report, err := r.report(ctx)
		ready = err == nil && report.Ready
		c, err := in.engine.Inspect(ctx, in.ID)
		return ready || err == nil && !c.Running
	})
	if !ready {
		return fmt.Errorf("the container weave has started, but Weave Net does not answer at %s: see 'docker logs weave'", r)
	}
	return nil
}

// kill ends the router, which saves its state with every change. It returns as soon as the process is gone, because traffic waits. Docker
// takes longer to clean up; settle waits for that. The router's connection to last, if that is valid, ends after the others.
func (in *installation) kill(ctx context.Context, last netip.Addr) (settle func(), err error) {
	c, err := in.engine.Inspect(ctx, in.ID)
	if err != nil {
		return func() {}, err
	}
	if !c.Running { // Docker may be waiting to start it once more
		return func() {}, in.engine.Call(ctx, "stop weave", func(ctx context.Context, api *moby.Client) error {
			_, err := api.ContainerStop(ctx, in.ID, moby.ContainerStopOptions{Timeout: new(0)})
			return err
		})
	}
	process := fmt.Sprintf("/proc/%d", c.PID)
	visible := fileutil.Exists(process)
	release := holdConnections(c.PID, last)
	killing, done := context.WithCancelCause(ctx)
	go func() { done(in.engine.Kill(ctx, in.ID)) }()
	if !wait.Until(killing, time.Millisecond, func() bool { return visible && !fileutil.Exists(process) }) {
		if c, err = in.engine.Inspect(ctx, in.ID); err == nil && c.Running {
			err = fmt.Errorf("cannot stop Weave Net: %w", context.Cause(killing))
		}
	}
	var settled sync.WaitGroup
	settled.Go(release)
	settled.Go(func() { <-killing.Done() })
	return settled.Wait, err
}

// removeInstallation removes the router's container and those that hold its data. Docker keeps the volume of the wait program as long as
// other containers mount it.
func removeInstallation(ctx context.Context, engine *docker.Engine, in *installation) error {
	if in != nil {
		if err := errors.Join(in.removeOthers(ctx, spareName, visitorName), in.remove(ctx)); err != nil {
			return err
		}
	}
	return engine.Call(ctx, "remove Weave Net's containers", func(ctx context.Context, api *moby.Client) error {
		all, err := api.ContainerList(ctx, moby.ContainerListOptions{All: true})
		if err != nil {
			return err
		}
		var ids []string
		holdsData := func(name string) bool { return name == "/weavedb" || strings.HasPrefix(name, "/weavevolumes-") }
		var volumes []string
		for _, c := range all.Items {
			if c.State == container.StateCreated && slices.ContainsFunc(c.Names, holdsData) {
				ids = append(ids, c.ID)
				for _, m := range c.Mounts {
					if m.Name != "" && !mountedByPath(all.Items, m.Name) {
						volumes = append(volumes, m.Name)
					}
				}
			}
		}
		for _, id := range ids {
			if _, err := api.ContainerRemove(ctx, id, moby.ContainerRemoveOptions{}); err != nil {
				return err
			}
		}
		for _, name := range volumes {
			_, _ = api.VolumeRemove(ctx, name, moby.VolumeRemoveOptions{}) // refused while a container mounts it
		}
		return nil
	})
}

// mountedByPath reports whether a container mounts a volume's directory, as those of older proxies do. Docker does not count that as a use.
func mountedByPath(all []container.Summary, volume string) bool {
	return slices.ContainsFunc(all, func(c container.Summary) bool {
		return slices.ContainsFunc(c.Mounts, func(m container.MountPoint) bool { return m.Name == "" && strings.Contains(m.Source, volume) })
	})
}
