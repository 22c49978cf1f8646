package cli

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/tool/migrate"
	"weave.example/weave/internal/util/fileutil"
	"weave.example/weave/internal/view/console"
)

// The variable that points the docker client at a daemon, and the one in which `weave env` saves its previous value.
const (
	envDockerHost   = "DOCKER_HOST"
	envOriginalHost = "ORIG_DOCKER_HOST"
)

func (inv *invocation) dockerVerbs() []*cli.Command {
	return []*cli.Command{
		{
			Name: "env", Usage: "print shell commands that point docker to the proxy: eval $(weave env)", Action: inv.env,
			Flags: []cli.Flag{&cli.BoolFlag{Name: "restore", Usage: "print commands that undo this"}},
		},
		{Name: "config", Usage: "print the option that points docker to the proxy: docker $(weave config) ps", Action: inv.config},
		{Name: "docker-bridge-ip", Usage: "print the address of Docker's bridge", Action: inv.dockerBridgeIP},
	}
}

// dockerEndpoint returns the endpoint of the user's Docker: the chosen one, or else that of the user's rootless Docker, or else root's.
func dockerEndpoint() string { return cmp.Or(chosenDocker(), rootlessDocker(), config.DefaultDocker) }

// chosenDocker returns the endpoint that the user has chosen for the docker command, or "". If DOCKER_HOST points at weave's proxy,
// ORIG_DOCKER_HOST has the original.
func chosenDocker() string {
	endpoint := os.Getenv(envDockerHost)
	if namesProxy(endpoint) {
		endpoint = os.Getenv(envOriginalHost)
	}
	if endpoint != "" {
		return endpoint
	}
	// A context for another machine must not keep weave from this machine's containers.
	if endpoint = contextEndpoint(); strings.HasPrefix(endpoint, "unix:///") && !namesProxy(endpoint) {
		return endpoint
	}
	return ""
}

// contextEndpoint returns the endpoint of the docker command's current context. It returns "" if none is selected, or if its files cannot be
// read.
func contextEndpoint() string {
	dir := cmp.Or(os.Getenv("DOCKER_CONFIG"), filepath.Join(cmp.Or(os.Getenv("HOME"), "/"), ".docker"))
	var settings struct{ CurrentContext string }
	_ = json.Unmarshal([]byte(fileutil.Text(filepath.Join(dir, "config.json"))), &settings)
	name := cmp.Or(os.Getenv("DOCKER_CONTEXT"), settings.CurrentContext)
	switch name {
	case "":
		return ""
	case "default":
		return config.DefaultDocker
	}
	var meta struct {
		Endpoints struct{ Docker struct{ Host string } }
	}
	id := sha256.Sum256([]byte(name))
	_ = json.Unmarshal([]byte(fileutil.Text(filepath.Join(dir, "contexts", "meta", hex.EncodeToString(id[:]), "meta.json"))), &meta)
	return meta.Endpoints.Docker.Host
}

// rootlessDocker returns the endpoint of an ordinary user's own Docker, or "" if its socket does not exist.
func rootlessDocker() string {
	path := filepath.Join(cmp.Or(os.Getenv("XDG_RUNTIME_DIR"), fmt.Sprintf("/run/user/%d", os.Geteuid())), "docker.sock")
	link, _ := os.Readlink(path) // the package podman-docker links it to Podman's socket
	if os.Geteuid() == 0 || !filepath.IsAbs(path) || !fileutil.Exists(path) || filepath.Base(link) == "podman.sock" {
		return ""
	}
	return "unix://" + path
}

// namesProxy reports whether endpoint looks like a usual endpoint of weave's proxy.
func namesProxy(endpoint string) bool {
	return strings.HasSuffix(endpoint, "/"+config.ProxySocket) || strings.HasSuffix(endpoint, ":"+config.ProxyPort)
}

// env prints shell commands that point the docker client at the proxy. Without a proxy it prints nothing and succeeds, as scripts expect.
func (inv *invocation) env(c *cli.Context) error {
	now := os.Getenv(envDockerHost)
	if c.Bool("restore") {
		original, ok := os.LookupEnv(envOriginalHost)
		if !ok {
			return console.Exit(console.CodeFailed, "Nothing to restore. This is most likely because there was no preceding invocation of 'eval $(weave env)' in this shell.")
		}
		return inv.Print(envDockerHost+"="+original+"\n", nil)
	}
	address, ok := inv.proxyAddress(c.Context)
	if !ok {
		return nil
	}
	line := "export " + envDockerHost + "=" + address
	if now != address {
		line += " " + envOriginalHost + "=" + now
	}
	return inv.Print(line+"\n", nil)
}

// config prints the flag that points the docker client at the proxy.
func (inv *invocation) config(c *cli.Context) error {
	address, ok := inv.proxyAddress(c.Context)
	if !ok {
		return console.Exit(console.CodeFailed, "")
	}
	return inv.Print("-H="+address+"\n", nil)
}

// proxyAddress returns the proxy's address for the docker client. If there is no proxy, it prints the reason to stderr: under `eval $(weave
// env)` the user would otherwise not notice that containers stay outside the network.
func (inv *invocation) proxyAddress(ctx context.Context) (string, bool) {
	all, err := client.Get(ctx, inv.Client(), api.GetProxyAddresses)
	if err == nil && len(all) > 0 {
		return reachable(all[0]), true
	}
	if launch.UsesRootsDocker(cmp.Or(chosenDocker(), config.DefaultDocker)) {
		if address := launch.RootsProxy(ctx); address != "" {
			return address, true
		}
	}
	inv.Warn("docker does not use weave's network: %s", inv.whyNoProxy(ctx, err))
	return "", false
}

func (inv *invocation) whyNoProxy(ctx context.Context, err error) string {
	if errors.Is(err, client.ErrNotRunning) {
		if obstacle := migrate.Obstacle(ctx, inv.Dirs, ""); obstacle != nil {
			return obstacle.Error()
		}
		why := inv.Absence()
		if other := inv.OtherDaemon(); os.Geteuid() != 0 && !strings.Contains(why, other) { // only root's daemon serves root's Docker
			why += "\n" + other
		}
		return why + "\nRun this command again when weave runs ('weave launch --resume')."
	}
	if e, ok := errors.AsType[*api.Error](err); ok && e.Kind != api.KindUnsupported {
		return e.Text
	}
	if err != nil && !launch.IsAbsent(err) {
		return err.Error()
	}
	return "this daemon has no proxy. Launch it with Docker and without --proxy=false."
}

// reachable replaces the unspecified host in a TCP address by one that the docker client can connect to.
func reachable(address string) string {
	host, port, err := net.SplitHostPort(strings.TrimPrefix(address, "tcp://"))
	if err != nil || !strings.HasPrefix(address, "tcp://") || !slices.Contains([]string{"", "0.0.0.0", "::"}, host) {
		return address
	}
	return "tcp://" + net.JoinHostPort(proxyHost(), port)
}

// proxyHost returns the name under which the docker client reaches this machine.
func proxyHost() string {
	host := ""
	if u, err := url.Parse(os.Getenv(envDockerHost)); err == nil && u.Scheme == "tcp" {
		host = u.Hostname()
	}
	return cmp.Or(os.Getenv("PROXY_HOST"), host, "127.0.0.1")
}

// warnProxied warns before a stop if DOCKER_HOST still points at the proxy.
func (inv *invocation) warnProxied(ctx context.Context) {
	now := os.Getenv(envDockerHost)
	if now == "" {
		return
	}
	all, err := client.Get(ctx, inv.Client(), api.GetProxyAddresses)
	if err == nil && slices.ContainsFunc(all, func(address string) bool { return reachable(address) == now }) {
		fmt.Fprintln(inv.Stderr, "WARNING: It appears that your environment is configured to use the Weave Docker API proxy.\n"+
			"Stopping it will break this and subsequent docker invocations. To restore your\n"+
			"environment, run 'eval $(weave env --restore)'.")
	}
}

// dockerBridgeIP prints the IPv4 address of Docker's bridge. It needs no daemon.
func (inv *invocation) dockerBridgeIP(*cli.Context) error {
	name := cmp.Or(os.Getenv("DOCKER_BRIDGE"), "docker0")
	if bridge, err := net.InterfaceByName(name); err == nil {
		addresses, _ := bridge.Addrs()
		for _, a := range addresses {
			if p, ok := a.(*net.IPNet); ok && p.IP.To4() != nil {
				return inv.Print(p.IP.String()+"\n", nil)
			}
		}
	}
	return fmt.Errorf("there is no bridge %s with an IPv4 address: start Docker, or name its bridge in DOCKER_BRIDGE", name)
}
