package main

import (
	"context"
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
	"weave.example/weave/internal/node/config"
)

// Variables that docker's client reads, and the one that remembers what it read before.
const (
	envDockerHost   = "DOCKER_HOST"
	envOriginalHost = "ORIG_DOCKER_HOST"
)

// containerSwitches are flags without a value: about containers that are made through the proxy, and about its TCP listeners.
var containerSwitches = []struct{ name, usage string }{
	{"without-dns", "register no names and do not change DNS settings"},
	{"no-multicast-route", "give containers no route for multicast"},
	{"no-rewrite-hosts", "do not change /etc/hosts"},
	{"no-default-ipalloc", "attach only containers that ask for it"},
	{"rewrite-inspect", "show the address in the network in 'docker inspect'"},
	{"tls", "use TLS on TCP endpoints"},
	{"tlsverify", "use TLS and require client certificates"},
}

// proxyFlags are the flags of launch about the Docker API proxy.
func proxyFlags() []cli.Flag {
	certs := os.Getenv("DOCKER_CERT_PATH")
	if certs == "" {
		certs = filepath.Join(os.Getenv("HOME"), ".docker")
	}
	flags := []cli.Flag{
		&cli.BoolFlag{Name: "proxy", Usage: "do not run the proxy", Value: true},
		&cli.StringSliceFlag{Name: "H", Usage: "`endpoint` to listen on", DefaultText: "weave.sock in the run directory"},
		&cli.StringFlag{Name: "hostname-from-label", Usage: "take host names from this `label`", DefaultText: "the container's name"},
		&cli.StringFlag{Name: "hostname-match", Usage: "`regexp` of what to replace in a host name", Value: "(.*)"},
		&cli.StringFlag{Name: "hostname-replacement", Usage: "`text` to put in its place", Value: "$1"},
		&cli.StringFlag{Name: "tlscacert", Usage: "`file` with the CA's certificate", Value: filepath.Join(certs, "ca.pem")},
		&cli.StringFlag{Name: "tlscert", Usage: "`file` with the proxy's certificate", Value: filepath.Join(certs, "cert.pem")},
		&cli.StringFlag{Name: "tlskey", Usage: "`file` with its key", Value: filepath.Join(certs, "key.pem")},
		&cli.BoolFlag{Name: "no-detect-tls", Hidden: true},
	}
	for _, s := range containerSwitches {
		flags = append(flags, &cli.BoolFlag{Name: s.name, Usage: s.usage})
	}
	return flags
}

func readProxyFlags(c *cli.Context) config.ProxyFlags {
	f := config.ProxyFlags{On: c.Bool("proxy"), Listen: c.StringSlice("H")}
	f.TLS.On, f.TLS.Verify = c.Bool("tls"), c.Bool("tlsverify")
	f.TLS.CA, f.TLS.Cert, f.TLS.Key = c.String("tlscacert"), c.String("tlscert"), c.String("tlskey")
	f.ContainerFlags = config.ContainerFlags{
		WithoutDNS: c.Bool("without-dns"), NoMulticastRoute: c.Bool("no-multicast-route"), NoRewriteHosts: c.Bool("no-rewrite-hosts"),
		NoDefaultAllocation: c.Bool("no-default-ipalloc"), RewriteInspect: c.Bool("rewrite-inspect"),
		FromLabel: c.String("hostname-from-label"), Match: c.String("hostname-match"), Replacement: c.String("hostname-replacement"),
	}
	return f
}

// warnOpenProxy tells who launches weave at which addresses others than this host's users could be root by the proxy.
func (inv *invocation) warnOpenProxy(c *cli.Context) {
	engines, err := config.ParseEngineFlags(readEngineFlags(c))
	if err != nil {
		return // which launch refuses
	}
	cfg, err := config.ParseProxyFlags(readProxyFlags(c), inv.dirs.run, &engines)
	if err != nil {
		return
	}
	for _, address := range cfg.Open() {
		inv.warn("whoever reaches %s can be root on this host: let the proxy ask for certificates (--tlsverify), or listen elsewhere (-H)", address)
	}
}

// env prints shell commands that make docker's client talk to the proxy. Without a proxy it prints nothing and succeeds, as scripts
// expect.
func (inv *invocation) env(c *cli.Context) error {
	now := os.Getenv(envDockerHost)
	if c.Bool("restore") {
		original, ok := os.LookupEnv(envOriginalHost)
		if !ok {
			return &exitError{codeFailed, "Nothing to restore. This is most likely because there was no preceding invocation of 'eval $(weave env)' in this shell."}
		}
		return inv.print(envDockerHost+"="+original+"\n", nil)
	}
	address, ok := inv.proxyAddress(c.Context)
	if !ok {
		return nil
	}
	line := "export " + envDockerHost + "=" + address
	if now != address {
		line += " " + envOriginalHost + "=" + now
	}
	return inv.print(line+"\n", nil)
}

// config prints the flag by which docker's client talks to the proxy.
func (inv *invocation) config(c *cli.Context) error {
	address, ok := inv.proxyAddress(c.Context)
	if !ok {
		return &exitError{codeFailed, ""}
	}
	return inv.print("-H="+address+"\n", nil)
}

// proxyAddress is where docker's client finds the proxy. Where there is none it says on stderr why: a shell that evaluates
// our output sees nothing else of that, and docker would silently stay outside of the network.
func (inv *invocation) proxyAddress(ctx context.Context) (string, bool) {
	all, err := inv.client().ProxyAddresses(ctx)
	if err == nil && len(all) > 0 {
		return reachable(all[0]), true
	}
	if usesRootsDocker(dockerEndpoint(os.Getenv)) {
		if address := rootsProxy(ctx); address != "" {
			return address, true
		}
	}
	inv.warn("docker does not use weave's network: %s", inv.whyNoProxy(err))
	return "", false
}

func (inv *invocation) whyNoProxy(err error) string {
	if errors.Is(err, api.ErrNotRunning) {
		return inv.absence() + "\nRun this command again when weave runs ('weave launch')."
	}
	if e, ok := errors.AsType[*api.StatusError](err); ok && !e.NoRoute {
		return e.Text
	}
	if err != nil && !isAbsent(err) {
		return err.Error()
	}
	return "this daemon has no proxy. Launch it with Docker and without --proxy=false."
}

// reachable names this machine in an address that stands for all of its.
func reachable(address string) string {
	host, port, err := net.SplitHostPort(strings.TrimPrefix(address, "tcp://"))
	if err != nil || !strings.HasPrefix(address, "tcp://") || !slices.Contains([]string{"", "0.0.0.0", "::"}, host) {
		return address
	}
	return "tcp://" + net.JoinHostPort(proxyHost(), port)
}

// proxyHost is this machine as docker's client knows it.
func proxyHost() string {
	if host := os.Getenv("PROXY_HOST"); host != "" {
		return host
	}
	if u, err := url.Parse(os.Getenv(envDockerHost)); err == nil && u.Scheme == "tcp" && u.Hostname() != "" {
		return u.Hostname()
	}
	return "127.0.0.1"
}

// warnProxied tells a user who stops weave that docker's client still talks to the proxy.
func (inv *invocation) warnProxied(ctx context.Context) {
	now := os.Getenv(envDockerHost)
	if now == "" {
		return
	}
	all, err := inv.client().ProxyAddresses(ctx)
	for i, address := range all {
		all[i] = reachable(address)
	}
	if err == nil && slices.Contains(all, now) {
		fmt.Fprintln(inv.stderr, "WARNING: It appears that your environment is configured to use the Weave Docker API proxy.\n"+
			"Stopping it will break this and subsequent docker invocations. To restore your\n"+
			"environment, run 'eval $(weave env --restore)'.")
	}
}
