package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/api/client"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/tool/migrate"
	"weave.example/weave/internal/view/render"
)

// keptByReset is part of the help of reset and leave.
const keptByReset = "On a terminal it asks first if containers, or the last copy of the network's state, would go.\n" +
	"What stays: weave.conf, an enabled unit, kernel modules, networks with containers or of Swarm,\n" +
	"the Docker proxy's shim, and the files of setup-podman, setup-cni and dns-setup."

func (inv *invocation) stopVerbs() []*cli.Command {
	return []*cli.Command{
		{Name: "stop", Usage: "stop the daemon; containers keep their interfaces", Action: inv.stop},
		{
			Name: "restart", Usage: "restart the daemon with its options", Action: inv.restart,
			Description: "Reads weave.conf again. The daemon runs on if that file has a mistake.",
		},
		{
			Name: "reset", Usage: "stop the daemon, and remove this host's state, interfaces and rules",
			Description: "Its containers lose the network.\n" + keptByReset,
			Action:      inv.reset,
			Flags:       []cli.Flag{&cli.BoolFlag{Name: "force", Usage: "even if the daemon is down and cannot hand over its addresses"}},
		},
	}
}

func (inv *invocation) stop(c *cli.Context) error {
	inv.warnProxied(c.Context)
	return inv.Stop(c.Context)
}

// restart checks the options that the daemon will get, and restarts it. A daemon outside the unit is launched anew, and so moves into it.
// So is one whose unit cannot run it any more.
func (inv *invocation) restart(c *cli.Context) error {
	if err := inv.checkStateFile(c.Context); err != nil {
		return err
	}
	if !inv.Dirs.Launched() {
		return client.ErrNotRunning
	}
	inUnit, err := inv.InUnit(c.Context)
	if err != nil {
		return err
	}
	checker := *inv
	if !inUnit {
		checker.Stderr = io.Discard // the launch has the same warnings
	}
	if err := checker.resume(c.Context, checker.checkOptions); err != nil {
		return fmt.Errorf("%w\nweave was not restarted", err)
	}
	if inUnit {
		if err := inv.RestartUnit(c.Context, checker.unit); !errors.Is(err, launch.ErrUnitFails) {
			return err
		}
	}
	wasRunning, err := inv.EnsureStopped(c.Context)
	if err != nil {
		return err
	}
	inv.Stdout, inv.file.continued = io.Discard, wasRunning || inUnit
	return inv.resume(c.Context, inv.launch)
}

// resume calls action with the command line of 'weave launch --resume'.
func (inv *invocation) resume(ctx context.Context, action cli.ActionFunc) error {
	return inv.asLaunch(ctx, action, "--resume")
}

// asLaunch calls action with the command line of 'weave launch' and flags.
func (inv *invocation) asLaunch(ctx context.Context, action cli.ActionFunc, flags ...string) error {
	verb := &cli.Command{Name: "launch", Flags: launchFlags(), Action: action}
	return newApp([]*cli.Command{verb}, inv.Stderr).RunContext(ctx, append([]string{"weave", "launch"}, flags...))
}

// checkOptions reads the options of a launch while a daemon still runs.
func (inv *invocation) checkOptions(c *cli.Context) error {
	if err := inv.prepareLaunch(c); err != nil {
		return err
	}
	if !c.IsSet("port") { // do not wait for that daemon's
		_ = c.Set("port", strconv.Itoa(config.DefaultPort)) // the flag exists
	}
	opts, err := inv.options(c)
	if err == nil {
		err = inv.file.locate(cmp.Or(opts.Node.CheckUser(), opts.Node.Proxy.Endpoints.CheckTLS()))
	}
	switch last := inv.file.last; {
	case err != nil:
		return err
	case !launch.HasAddress(opts.Node.Host):
		return inv.file.locate(config.CausedBy(fmt.Errorf("--host %v is not an address of this host", opts.Node.Host), "host"))
	case last != nil && last.Config != "" && !inv.Dirs.Marked() && !last.Implied && !isRereadable(last.Config): // the unit has only that file
		return fmt.Errorf("%s is gone: restore it", last.Config)
	}
	return inv.checkHost(c, opts)
}

func (inv *invocation) reset(c *cli.Context) error {
	return inv.resetHost(c.Context, api.ResetRequest{}, c.Bool("force"))
}

func (inv *invocation) resetHost(ctx context.Context, q api.ResetRequest, force bool) error {
	if err := cmp.Or(migrate.CheckFinished(inv.Dirs), migrate.Obstacle(ctx, inv.Dirs, dockerEndpoint())); err != nil {
		return err
	}
	cutsOff := inv.warnOfCutOff(ctx)
	erases := inv.canAsk() && inv.warnOfLastCopy(ctx, force)
	if (cutsOff || erases) && !inv.goOn(ctx) {
		return errors.New("nothing was changed")
	}
	return inv.Reset(ctx, q, force)
}

// cutOffTimeout limits how long a daemon that hangs can delay its reset.
const cutOffTimeout = 3 * time.Second

// warnOfCutOff names the containers that a reset takes off the network, and reports whether there are any.
func (inv *invocation) warnOfCutOff(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, cutOffTimeout)
	defer cancel()
	list, _ := client.Call(ctx, inv.Client(), api.ListContainers, api.ContainersRequest{Show: "names"}) // only for the warning
	var names []string
	for _, c := range list.Containers {
		if c.ID != api.HostOwner {
			names = append(names, render.OneLine(cmp.Or(c.Name, c.ID)))
		}
	}
	slices.Sort(names)
	names = slices.Compact(names)
	if len(names) > 0 {
		inv.Warn("this will cut off %s: %s. After the next launch or join, 'weave status' shows how to bring back those that weave cannot attach again",
			render.Count(len(names), "container"), strings.Join(names, ", "))
	}
	return len(names) > 0
}

// warnOfLastCopy warns unless another host is known to keep the network's state, and reports whether it has warned.
func (inv *invocation) warnOfLastCopy(ctx context.Context, force bool) bool {
	const state = "the last copy of the network's state: its password, policy, clients and networks"
	ctx, cancel := context.WithTimeout(ctx, cutOffTimeout)
	defer cancel()
	list, err := inv.listHosts(ctx)
	keepers := otherHosts(list, func(h api.ListedHost) bool { return isUp(h) && !h.Ephemeral })
	switch {
	case len(keepers) > 0, !inv.Dirs.Launched():
		return false
	case err == nil:
		inv.Warn("no other permanent host is up, so this may erase %s. 'weave backup' saves it", state)
	case force:
		inv.Warn("weave does not answer, so this may cut off containers, and erase %s", state)
	default: // the reset refuses
		return false
	}
	return true
}
