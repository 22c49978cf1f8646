package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/podmanplugin"
)

// netavarkVerb is what Podman and its netavark run for networks of ours, behind a file with the driver's name.
const netavarkVerb = "netavark"

// podmanDrivers are what Podman knows us by. Compose files for Docker say weavemesh.
var podmanDrivers = []string{"weave", "weavemesh"}

// netavarkDirs are where Podman looks for drivers unless it is told otherwise (containers.conf(5), netavark_plugin_dirs).
var netavarkDirs = []string{"/usr/local/libexec/netavark", "/usr/libexec/netavark", "/usr/local/lib/netavark", "/usr/lib/netavark"}

// netavark answers Podman.
func (inv *invocation) netavark(c *cli.Context) error {
	args := c.Args().Slice()
	if len(args) == 2 && args[0] == "hold" {
		return podmanplugin.Hold(args[1], os.Stdout)
	}
	uid := rootlessUID()
	if uid != 0 && os.Getenv("WEAVE_RUN_DIR") == "" { // root has set this up for all users, each of whom has a daemon
		state, err := findState(os.Getenv, uid)
		if err != nil {
			return err
		}
		inv.dirs = dirs{state: state, run: findRun(os.Getenv, uid, state)}
	}
	p := podmanplugin.Plugin{
		Client: inv.client(), Version: api.Version, Booting: inv.booting, Rootless: uid != 0, Socket: filepath.Join(inv.dirs.run, api.SocketName),
		Holder: []string{executable(), netavarkVerb, "hold"}, Labels: labelsWithoutPodman,
	}
	if code := p.Run(c.Context, args, os.Stdin, os.Stdout); code != 0 {
		return &exitError{code, ""}
	}
	return nil
}

// rootlessUID is the user for whom Podman runs us as root of a namespace; 0 is root itself.
func rootlessUID() int {
	uid, _ := strconv.Atoi(os.Getenv(envRootlessUID))
	return uid
}

// netavarkFiles have Podman find us as a driver of networks.
func (inv *invocation) netavarkFiles(self string) ([]namedText, error) {
	text := "#!/bin/sh\n# Made by weave setup-podman: Podman runs this for its networks with the driver weave.\n"
	environment := fmt.Sprintf("export WEAVE_RUN_DIR=%s WEAVE_STATE_DIR=%s\n", shellQuote(inv.dirs.run), shellQuote(inv.dirs.state))
	base, err := podmanConfig()
	if err != nil {
		return nil, err
	}
	if os.Geteuid() == 0 {
		environment = "[ -n \"$" + envRootlessUID + "\" ] || " + environment // other users read root's files, and have a weave of their own
	}
	text += environment
	dir := filepath.Join(base, "netavark")
	quoted := []string{strconv.Quote(dir)}
	for _, d := range netavarkDirs {
		quoted = append(quoted, strconv.Quote(d))
	}
	files := []namedText{{
		path: filepath.Join(base, "containers.conf.d", "50-weave-networks.conf"),
		text: "# Made by weave setup-podman.\n[network]\nnetavark_plugin_dirs = [" + strings.Join(quoted, ", ") + "]\n",
	}}
	text += "exec " + shellQuote(self) + " " + netavarkVerb + " \"$@\"\n"
	for _, driver := range podmanDrivers {
		files = append(files, namedText{path: filepath.Join(dir, driver), text: text, program: true})
	}
	return files, nil
}

// shellQuote is a text as one word of a shell's command.
func shellQuote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }
