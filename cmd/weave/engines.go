package main

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime/kubernetes/client"
)

// engineFlags returns the options of launch for container engines.
func engineFlags() []cli.Flag {
	flags := []cli.Flag{
		&cli.StringFlag{Name: "runtime", Usage: "container `engines`: " + config.EngineChoices() + ", none or auto", Value: "auto"},
	}
	for _, e := range config.Engines {
		api := &cli.StringFlag{Name: e.Name + "-api", Usage: "`endpoint` of " + e.Title + "'s API"}
		if e.Name == config.EngineDocker {
			api.Value = dockerEndpoint(os.Getenv)
		} else {
			api.DefaultText = e.Title + "'s default"
		}
		flags = append(flags, api)
	}
	return append(flags,
		&cli.BoolFlag{Name: "allow-spoof", Usage: "let containers send from addresses that are not theirs"},
		&cli.StringFlag{Name: "network-policies", Usage: "`kubeconfig` of a cluster whose network policies hold for its pods here"},
		&cli.StringFlag{Name: "kubernetes-node", Usage: "`name` of this host in that cluster", DefaultText: "the host name"},
		&cli.BoolFlag{Name: "egress", Usage: "without root: give containers a default route through this host"},
	)
}

// dockerEndpoint returns the endpoint of the user's Docker. If DOCKER_HOST points at weave's proxy, ORIG_DOCKER_HOST has the original.
func dockerEndpoint(getenv func(string) string) string {
	endpoint := getenv("DOCKER_HOST")
	if strings.HasSuffix(endpoint, "/weave.sock") || strings.HasSuffix(endpoint, ":12375") {
		endpoint = getenv("ORIG_DOCKER_HOST")
	}
	return cmp.Or(endpoint, config.DefaultDocker)
}

func readEngineFlags(c *cli.Context) config.EngineFlags {
	f := config.EngineFlags{Runtime: c.String("runtime"), Docker: c.String("docker-api"), Others: map[string]string{}}
	for _, e := range config.Engines {
		if e.Name != config.EngineDocker {
			f.Others[e.Name] = c.String(e.Name + "-api")
		}
	}
	return f
}

// readPodFlags configures network policies if a kubeconfig is given.
func readPodFlags(c *cli.Context, cfg *config.Config) error {
	file := c.String("network-policies")
	if file == "" {
		return nil
	}
	where, err := client.Kubeconfig(file)
	if err != nil {
		return fmt.Errorf("--network-policies: %w", err)
	}
	node := c.String("kubernetes-node")
	if node == "" {
		if node, err = os.Hostname(); err != nil {
			return fmt.Errorf("--kubernetes-node: %w", err)
		}
		node = strings.ToLower(node) // as kubelets do
	}
	cfg.FollowNetworkPolicies(where, node)
	return nil
}

// attachHostFlags returns the options of attach for a container's /etc/hosts.
func attachHostFlags() []cli.Flag {
	return []cli.Flag{
		&cli.BoolFlag{Name: "rewrite-hosts", Usage: "write the container's /etc/hosts"},
		&cli.StringSliceFlag{Name: "add-host", Usage: "`name:IP` to add there"},
	}
}

// dockerBridgeIP prints the IPv4 address of Docker's bridge. It needs no daemon.
func (inv *invocation) dockerBridgeIP(*cli.Context) error {
	name := cmp.Or(os.Getenv("DOCKER_BRIDGE"), "docker0")
	if bridge, err := net.InterfaceByName(name); err == nil {
		addresses, _ := bridge.Addrs()
		for _, a := range addresses {
			if p, ok := a.(*net.IPNet); ok && p.IP.To4() != nil {
				return inv.print(p.IP.String()+"\n", nil)
			}
		}
	}
	return fmt.Errorf("there is no bridge %s with an IPv4 address: start Docker, or name its bridge in DOCKER_BRIDGE", name)
}
