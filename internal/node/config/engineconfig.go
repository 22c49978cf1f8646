package config

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/docker"
	"weave.example/weave/runtime/podman"
)

// Names of container engines.
const (
	EngineDocker = "docker"
	EnginePodman = "podman"
)

// DefaultDocker is Docker's default endpoint.
const DefaultDocker = docker.DefaultEndpoint

// Engine describes a kind of container engine.
type Engine struct {
	Name   string // in --runtime, --NAME-api, NAME:container, and the name of its command
	Title  string // in messages
	Oldest [2]int // major and minor of the oldest supported version
	SSH    bool   // its endpoint may be ssh://

	// RenamesPlugins is set if a container that a network plugin attached has the engine's name for it, and so follows a rename. CNI
	// names Docker's containers after their pods instead.
	RenamesPlugins bool

	// Leases is set if its network driver hands out an interface before the engine reveals the container.
	Leases bool
	// PluginOwner is the Owner in the requests of its network plugin, or "".
	PluginOwner string
	// ProjectDown is the format of the command that removes a Compose project by its name, or "" if that needs more than the name.
	ProjectDown string

	// Open returns a client. It does not connect.
	Open func(name, endpoint string) (runtime.Engine, error)

	// Default returns the endpoint for an empty --NAME-api. If it is nil, an empty option turns the engine off.
	Default func() string

	// NoService is set for an engine that runs containers without its service. It returns advice for a user who names the container ref
	// while the service is down.
	NoService func(endpoint, ref string, rootless bool) string
}

// Engines lists the supported engines, in the order in which they are asked and shown. A new engine needs a row here and a package
// that implements runtime.Engine.
var Engines = []Engine{
	{
		Name: EngineDocker, Title: "Docker", Oldest: [2]int{20, 10}, Leases: true, ProjectDown: "docker compose -p %s down",
		Open: func(name, endpoint string) (runtime.Engine, error) {
			if endpoint == os.Getenv("DOCKER_HOST") {
				endpoint = "" // also use the TLS files that the environment names
			}
			return docker.Open(name, endpoint)
		},
	},
	{
		Name: EnginePodman, Title: "Podman", Oldest: [2]int{4, 0}, SSH: true, RenamesPlugins: true, PluginOwner: "netavark",
		Open:    func(name, endpoint string) (runtime.Engine, error) { return podman.Open(name, endpoint) },
		Default: podman.DefaultEndpoint, NoService: podman.NoService,
	},
}

// EngineChoices returns the values of --runtime that name engines, for help and errors.
func EngineChoices() []string {
	var names []string
	for _, e := range Engines {
		names = append(names, e.Name)
	}
	return append(names, strings.Join(names, ","))
}

// EngineConfig selects the engines whose containers join the network. An engine without an endpoint is not used.
type EngineConfig struct {
	Auto   bool              // do not mention engines that have never answered
	Named  []string          `json:",omitempty"` // the exceptions to Auto: engines whose endpoint the user has given
	Docker string            // endpoint; the proxy and the network driver use it too
	Others map[string]string // endpoints of the other engines, by name

	Naming           runtime.Naming
	WithoutDNS       bool
	NoMulticastRoute bool
	NoRewriteHosts   bool
}

// Endpoint returns the endpoint of an engine, or "" if the engine is not used.
func (c EngineConfig) Endpoint(name string) string {
	if name == EngineDocker {
		return c.Docker
	}
	return c.Others[name]
}

// ParseEngineFlags validates the engine options of launch and fills in default endpoints. choice is --runtime: comma-separated names,
// "auto" or "none". typed holds each --NAME-api, by the engine's name.
func ParseEngineFlags(choice string, typed map[string]string) (EngineConfig, error) {
	wanted := strings.Split(choice, ",")
	c := EngineConfig{Auto: wanted[0] == "auto", Others: map[string]string{}}
	for _, name := range wanted {
		if name == "auto" || name == "none" {
			if len(wanted) > 1 {
				return c, CausedBy(fmt.Errorf("invalid --runtime %q: %s cannot be combined with other values", choice, name), "runtime")
			}
		} else if !slices.ContainsFunc(Engines, func(e Engine) bool { return e.Name == name }) {
			return c, CausedBy(fmt.Errorf("invalid --runtime %q, should be %s, auto or none", choice, strings.Join(EngineChoices(), ", ")), "runtime")
		}
	}
	for _, e := range Engines {
		if !c.Auto && !slices.Contains(wanted, e.Name) {
			continue
		}
		endpoint := typed[e.Name]
		if e.Default != nil {
			endpoint = cmp.Or(endpoint, e.Default())
		}
		if endpoint == "" && !c.Auto {
			return c, CausedBy(fmt.Errorf("--runtime=%s needs an endpoint in --%s-api", choice, e.Name), "runtime", e.Name+"-api")
		}
		if err := e.checkEndpoint(endpoint); err != nil {
			return c, CausedBy(err, e.Name+"-api")
		}
		if e.Name == EngineDocker {
			c.Docker = endpoint
		} else {
			c.Others[e.Name] = endpoint
		}
	}
	return c, nil
}

func (e Engine) checkEndpoint(endpoint string) error {
	switch scheme, rest, _ := strings.Cut(endpoint, "://"); {
	case endpoint == "", scheme == "unix" && strings.HasPrefix(rest, "/"), rest != "" && slices.Contains([]string{"tcp", "http", "https"}, scheme):
		return nil
	case scheme == "ssh" && rest != "" && e.SSH:
		_, err := e.Open("invalid --"+e.Name+"-api", endpoint) // the name prefixes the error
		return err
	}
	return fmt.Errorf("invalid --%s-api %q, should be unix:///path or tcp://host:port", e.Name, endpoint)
}
