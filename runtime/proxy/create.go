package proxy

import (
	"errors"
	"maps"
	"net/http"
	"slices"
	"strings"

	"weave.example/weave/runtime"
)

const (
	shimDir  = runtime.ShimDir
	shimPath = runtime.ShimPath
)

// defaultModes are the network modes without a user-defined network. In such a network, and in "none", containers must ask to be attached.
var defaultModes = map[string]bool{"": true, "default": true, "bridge": true, "none": true}

// creation is a request to create a container.
type creation struct {
	config, host object
	name         string
	command      command
	engine       engineTraits
}

// command is what a container runs.
type command struct {
	Entrypoint, Cmd words
	own             bool // the request has an entrypoint, possibly an empty one
}

// create rewrites a request so that the container starts with the shim. It leaves the request unchanged if the container is not to be
// attached, or if the request is invalid, so that the engine reports the error. If it returns a reply, the engine is not asked.
func (x *exchange) create(body []byte) ([]byte, *reply) {
	config, err := parseObject(body)
	if err != nil {
		return body, nil
	}
	cr := creation{config: config, name: strings.TrimPrefix(x.call.query.Get("name"), "/")}
	asked, imageName, err := cr.read()
	if err == nil && asked.Shares() && runtime.Restricted(asked.Labels) {
		return nil, failure(x.call, http.StatusBadRequest, runtime.ErrSharedLabel.Error())
	}
	if err != nil || asked.OnHost() || asked.Shares() || imageName == "" {
		return body, nil
	}
	if address, _ := asked.Getenv(runtime.EnvAddresses); strings.TrimSpace(address) == "none" {
		return body, nil // without inspecting the image
	}
	img, instead := x.engine.image(x.ctx, x.call, imageName)
	if instead != nil {
		return nil, instead
	}
	request := x.request(asked, img)
	if !request.Wanted {
		return body, nil
	}
	if x.cfg.DNS.IsValid() {
		cr.engine = x.traits.of(x.ctx, x.engine)
	}
	changed, err := cr.rewrite(x.cfg, asked, img)
	if errors.Is(err, errNoCommand) {
		return body, nil // the engine reports the error
	}
	if err != nil {
		return nil, failure(x.call, http.StatusInternalServerError, err.Error())
	}
	if request.Allocates() {
		if why := x.cfg.Network.Shortage(x.ctx); why != "" {
			x.warnings = append(x.warnings, "weave has no address for this container yet, and it waits for one when it starts: "+why)
		}
	}
	return changed, nil
}

// read extracts the fields that decide how the request is rewritten.
func (cr *creation) read() (wanted runtime.Container, imageName string, err error) {
	wanted.Name = cr.name
	cr.command.own = cr.config.present("Entrypoint")
	var disabled bool // the API's older form of the mode "none"
	for name, into := range map[string]any{
		"Image": &imageName, "Env": &wanted.Env, "Labels": &wanted.Labels, "Hostname": &wanted.Hostname,
		"Domainname": &wanted.Domain, "Entrypoint": &cr.command.Entrypoint, "Cmd": &cr.command.Cmd, "NetworkDisabled": &disabled,
	} {
		if err := cr.config.read(name, into); err != nil {
			return wanted, "", err
		}
	}
	if cr.host, err = cr.config.object("HostConfig"); err != nil {
		return wanted, "", err
	}
	err = cr.host.read("NetworkMode", &wanted.NetworkMode)
	if disabled && defaultModes[wanted.NetworkMode] {
		wanted.NetworkMode = "none"
	}
	return wanted, imageName, err
}

// request returns what a container asks of weave. The container's variables and labels override the image's. It adds
// warnings for those that have no effect.
func (x *exchange) request(c runtime.Container, img image) runtime.Request {
	labels := map[string]string{}
	maps.Copy(labels, img.Labels)
	maps.Copy(labels, c.Labels)
	c.Env, c.Labels = slices.Concat(img.Env, c.Env), labels
	all := !x.cfg.NoDefaultAllocation && defaultModes[c.NetworkMode]
	x.warnings = runtime.IgnoredSettings(c, all)
	request, err := runtime.RequestOf(c, all)
	if err != nil {
		x.cfg.Log.Warn("cannot read a container's network settings; weave will not attach it", "name", c.Name, "err", err)
		x.warnings = append(x.warnings, "weave does not attach this container: "+err.Error())
		return runtime.Request{}
	}
	return request
}

// errNoCommand reports a container with neither entrypoint nor command.
var errNoCommand = errors.New("no command")

// merge applies the image's defaults as Docker does (daemon/commit.go, daemon/create.go). The image's command applies only if the request's
// entrypoint is missing or an empty list. An entrypoint of one empty string means none.
func (c command) merge(img image) command {
	if len(c.Entrypoint) == 0 {
		if len(c.Cmd) == 0 {
			c.Cmd = img.Cmd
		}
		if !c.own {
			c.Entrypoint = img.Entrypoint
		}
	}
	if len(c.Entrypoint) == 1 && c.Entrypoint[0] == "" {
		c.Entrypoint = nil
	}
	return c
}

// rewrite returns the request with the shim, its mount and the DNS settings.
func (cr *creation) rewrite(cfg Config, wanted runtime.Container, img image) ([]byte, error) {
	cmd := cr.command.merge(img)
	if len(cmd.Entrypoint) == 0 && len(cmd.Cmd) == 0 {
		return nil, errNoCommand
	}
	if !cmd.Entrypoint.shimmed() { // a committed image may have it already
		cmd.Entrypoint = append(words{shimPath}, cmd.Entrypoint...)
	}
	cr.config.set("Entrypoint", cmd.Entrypoint)
	if len(cmd.Cmd) > 0 {
		cr.config.set("Cmd", cmd.Cmd)
	}
	restricted := wanted.Labels[runtime.LabelOut]+img.Labels[runtime.LabelOut] != ""
	if limit, _ := wanted.Getenv(runtime.EnvWait); restricted && limit == "" { // the shim must not give up and run the program
		cr.config.set("Env", append(wanted.Env, runtime.EnvWait+"=0"))
	}
	if err := bind(cr.host, cfg.Shim.Dir, cfg.Shim.Relabel); err != nil {
		return nil, err
	}
	if cfg.DNS.IsValid() {
		if err := cr.names(cfg, wanted, img); err != nil {
			return nil, err
		}
	}
	cr.config.set("HostConfig", cr.host)
	return marshal(cr.config), nil
}

// bind mounts the shim's directory, replacing any other mount at that place.
func bind(host object, dir string, relabel bool) error {
	var binds []string
	if err := host.read("Binds", &binds); err != nil {
		return err
	}
	kept := slices.DeleteFunc(binds, func(b string) bool {
		parts := strings.Split(b, ":") // SOURCE:TARGET[:OPTIONS], or TARGET
		return isShimDir(parts[min(1, len(parts)-1)])
	})
	options := "ro"
	if relabel {
		options = "ro,z"
	}
	host.set("Binds", append(kept, dir+":"+shimDir+":"+options))
	return unmount(host)
}

func isShimDir(path string) bool { return strings.TrimRight(path, "/") == shimDir }

// unmount removes other mounts at the shim's directory, because the engine refuses duplicates.
func unmount(host object) error {
	var mounts []object
	if err := host.read("Mounts", &mounts); err != nil {
		return err
	}
	kept := make([]object, 0, len(mounts))
	for _, m := range mounts {
		var target string
		if err := m.read("Target", &target); err != nil {
			return err
		}
		if !isShimDir(target) {
			kept = append(kept, m)
		}
	}
	if len(kept) != len(mounts) {
		host.set("Mounts", kept)
	}
	tmpfs, err := host.object("Tmpfs")
	if err != nil {
		return err
	}
	for k := range tmpfs {
		if isShimDir(k) {
			delete(tmpfs, k)
			host.set("Tmpfs", tmpfs)
		}
	}
	return nil
}
