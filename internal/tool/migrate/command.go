package migrate

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/launch"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/wiring/keeper"
	"weave.example/weave/runtime/docker"
	"weave.example/weave/runtime/sandbox"
)

const (
	pollInterval = 20 * time.Millisecond
	startTimeout = 30 * time.Second // for a daemon to answer or to connect
	askTimeout   = 3 * time.Second  // for weave's daemon, which may be why the host returns
)

// A Command is one run of `weave migrate`. Without Back, Gateway or Finish it takes the host over.
type Command struct {
	Back    bool // return the host to Weave Net
	Gateway bool // join both networks; after the return, with Back
	Finish  bool // remove what is left of Weave Net
	DryRun  bool // only print the steps

	// Password and Open matter only if Weave Net has no password. A command that launches weave then needs one of them.
	Password string
	Open     bool

	Docker string // the engine's endpoint
	// Confirm asks the user whether to go on after a warning.
	Confirm func() bool
}

// A migration is a Command at work.
type migration struct {
	Command
	*launch.Host
	j       *journal
	engine  *docker.Engine
	old     *installation // nil without Weave Net's container
	options options
	broken  error // why the router cannot run; nil if it may
}

var errOpen = errors.New("weave needs a password, and Weave Net's container has none: set WEAVE_PASSWORD, the same on all hosts, and repeat this command.\n" +
	"With --open instead, anyone who reaches a host can still join")

// Run runs the command on a host. It must be called on the main thread.
func (c Command) Run(ctx context.Context, host *launch.Host) (err error) {
	if os.Geteuid() != 0 {
		return errors.New("only root can take over from Weave Net: use sudo")
	}
	m := &migration{Command: c, Host: host}
	unlock, err := lock()
	if err != nil {
		return err
	}
	defer unlock()
	if m.j, err = readJournal(m.Dirs.State); err != nil {
		return err
	}
	if m.engine, err = docker.Open(config.EngineDocker, c.Docker); err != nil {
		return err
	}
	defer m.engine.Close()
	if m.old, err = findInstallation(ctx, m.engine); err != nil {
		return fmt.Errorf("%w\nStart Docker, in which Weave Net runs. On Kubernetes, apply weave's manifest instead", err)
	}
	switch {
	case c.Finish:
		return m.finish(ctx)
	case m.old == nil:
		return m.explainAbsence(ctx)
	}
	if m.options, err = m.old.options(); err != nil {
		return err
	}
	m.Password = cmp.Or(m.options.get("password"), c.Password)
	if launches := c.Gateway || !c.Back && m.j.Phase != moved; launches && m.Password == "" && !c.Open {
		return errOpen
	}
	m.j.Router = cmp.Or(router(m.options.get("http-addr")), defaultRouter)
	if _, down := m.j.Router.report(ctx); down != nil {
		m.broken = m.old.checkAPI(ctx, m.options)
	}
	if c.Back || m.j.Phase == returning && m.broken == nil {
		if err := m.back(ctx); err != nil || c.DryRun || c.Back && !c.Gateway {
			return err
		}
	}
	if c.Gateway {
		return m.becomeGateway(ctx)
	}
	return m.move(ctx)
}

// explainAbsence ends a command on a host without Weave Net's container.
func (m *migration) explainAbsence(ctx context.Context) error {
	switch obstacle := Obstacle(ctx, m.Dirs, ""); {
	case errors.Is(obstacle, errRunning):
		return errors.New("this Weave Net does not run in Docker's container weave, so weave cannot take it over.\n" +
			"On Kubernetes, apply weave's manifest. Otherwise remove Weave Net, then run 'weave migrate --finish' and 'weave launch'")
	case obstacle != nil:
		return errors.New("the container weave is gone, and Weave Net's options with it: launch Weave Net with its script, and repeat this command.\n" +
			"To start anew instead, run 'weave migrate --finish' and 'weave launch'")
	case m.Back || m.Gateway:
		return errors.New("this host has no Weave Net: Docker has no container weave, as after 'weave migrate --finish' or 'docker container prune'")
	case !m.Dirs.Launched():
		return errors.New("this host has no Weave Net: 'weave launch' starts weave")
	}
	m.printf("This host has no Weave Net any more.")
	return nil
}

// lock excludes other migrations in this network namespace. It leaves no file.
func lock() (unlock func(), err error) {
	f, err := os.Open(hostNamespace)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		f.Close()
		return nil, errors.New("another 'weave migrate' runs on this host: wait for it")
	}
	return func() { f.Close() }, nil
}

// A step is one change of the host. It can be repeated.
type step struct {
	text string
	do   func(context.Context) error
}

// perform prints and takes steps until one fails. It does not stop for an interrupt or a lost terminal, which would leave the host cut off.
func (m *migration) perform(ctx context.Context, steps ...step) error {
	if m.DryRun {
		m.printf("Steps, of which --dry-run takes none:")
	}
	signal.Notify(make(chan os.Signal, 1), syscall.SIGHUP, syscall.SIGPIPE) // the daemon would inherit signal.Ignore
	for _, s := range steps {
		if m.printf("- %s", s.text); !m.DryRun {
			if err := s.do(context.WithoutCancel(ctx)); err != nil {
				return err
			}
		}
	}
	return nil
}

func (m *migration) printf(format string, args ...any) {
	_ = m.Print(fmt.Sprintf(format+"\n", args...), nil) // the steps go on without a reader
}

// confirm warns, and returns an error unless the user wants to go on.
func (m *migration) confirm(format string, args ...any) error {
	if m.Warn(format, args...); !m.DryRun && !m.Confirm() {
		return errors.New("nothing was changed")
	}
	return nil
}

// launch runs `weave launch` with the network's password, and without the options in the user's environment. Its warnings about peers that
// still run Weave Net would mislead, so its output is shown only after a failure.
func (m *migration) launch(args ...string) error {
	cmd := exec.Command(sandbox.Executable(), append([]string{"launch"}, args...)...)
	cmd.Args[0] = os.Args[0]
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool {
		name, _, _ := strings.Cut(v, "=")
		return strings.HasPrefix(name, "WEAVE_") && !strings.HasSuffix(name, "_DIR")
	})
	switch {
	case slices.Contains(args, "--resume"):
	case m.Password != "":
		cmd.Env = append(cmd.Env, "WEAVE_PASSWORD="+m.Password)
	case m.Open:
		cmd.Env = append(cmd.Env, "WEAVE_OPEN=1")
	}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL} // it must not race the next command
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("cannot launch weave: %s", cmp.Or(string(bytes.TrimSpace(out)), err.Error()))
	}
	return nil
}

// stopWeave stops weave's daemon, if there is one, and keeps it from starting at boot. It also ends the keeper, which would deny Weave
// Net's names and drop its VXLAN packets.
func (m *migration) stopWeave(ctx context.Context) error {
	if _, err := m.StopForGood(ctx); err != nil {
		return err
	}
	keeper.Release(m.Dirs.Run)
	return nil
}

// weaveReport returns the report of weave's daemon, which is empty if that does not answer.
func (m *migration) weaveReport(ctx context.Context) api.Report {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	report, _ := m.Report(ctx)
	return report
}

// weavePeers returns the other hosts that weave's daemon reaches, if it runs.
func (m *migration) weavePeers(ctx context.Context) []hostAt {
	report := m.weaveReport(ctx)
	return otherHosts(report.Router.Name, report.Router.Peers)
}

// listHosts names a few of the hosts.
func listHosts(hosts []hostAt) string {
	var names []string
	for _, h := range hosts {
		names = append(names, h.Nickname)
	}
	return someOf(names)
}

// meetingPoints returns the addresses of the first few hosts. All hosts choose much the same, and discover the rest through them.
func meetingPoints(hosts []hostAt) (addrs []string) {
	for _, h := range hosts[:min(len(hosts), 3)] {
		addrs = append(addrs, h.Addr.String())
	}
	return addrs
}
