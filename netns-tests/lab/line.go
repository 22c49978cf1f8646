package lab

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// A Line is a lab whose hosts form a line, with a container at each end. Frames go through user space.
//
//	container ── host1 ═══ host2 ═══ … ═══ hostN ── container
type Line struct {
	*Lab
	from    *NS
	again   []string
	daemons []lineDaemon
}

// LineConfig describes a Line.
type LineConfig struct {
	User    bool     // the daemons run without root
	Bin     string   // see Host.Bin
	Options []string // of the first launch
	Again   []string // options of later launches, beside --resume
}

// lineDaemon is the daemon of one host of a Line.
type lineDaemon struct {
	port   int
	runDir string
	weave  func(args ...string) Result
	launch func(args ...string) Result
	pids   func() []int
	box    *Box // a user's first container
}

const lineEnd = "10.31.0.2" // the address of the last container

// Line launches the daemons of a Line on a lab of two or three hosts. The second of three is a relay that cannot dial the others, as if
// they were behind NAT.
func (l *Lab) Line(cfg LineConfig) (*Line, error) {
	line := &Line{Lab: l, again: cfg.Again}
	return line, line.start(cfg)
}

func (l *Line) start(cfg LineConfig) error {
	if len(l.Hosts) > 2 {
		const noDials = "chain o { type filter hook output priority 0; oifname eth0 tcp flags == syn drop; }"
		if err := errors.Join(l.Join([2]int{1, 2}, [2]int{2, 3}), l.Hosts[1].replaceTable("inet", "labline", noDials)); err != nil {
			return err
		}
	}
	for _, h := range l.Hosts {
		h.Bin = cfg.Bin
		d := lineDaemon{port: 6783, runDir: h.RunDir, weave: h.Weave, pids: h.PIDs}
		d.launch = func(args ...string) Result { return h.Weave(append([]string{"launch", "--no-fastdp"}, args...)...) }
		if cfg.User {
			u, err := h.NewUser()
			if err != nil {
				return err
			}
			d = lineDaemon{port: u.port, runDir: u.RunDir(), weave: u.Weave, launch: u.Launch, pids: u.Daemons}
		}
		l.daemons = append(l.daemons, d)
	}
	if err := failure(l.daemons[1].launch(cfg.Options...)); err != nil {
		return err
	}
	for i, d := range l.daemons {
		if i == 1 {
			continue
		}
		target := fmt.Sprintf("%s:%d", l.Hosts[1].IP, d.port)
		if err := failure(d.launch(append(slices.Clip(cfg.Options), target)...)); err != nil {
			return err
		}
	}
	_, err := l.attach(len(l.Hosts)-1, lineEnd)
	if err == nil {
		l.from, err = l.attach(0, "10.31.0.1")
	}
	return err
}

// container creates a container on the host with index i, and returns it with its process.
func (l *Line) container(i int) (ns *NS, pid int, err error) {
	h := l.Hosts[i]
	if len(h.users) > 0 {
		create := h.users[0].NewBox
		if first := l.daemons[i].box; first != nil {
			create = first.Sibling
		}
		b, err := create()
		if err != nil {
			return nil, 0, err
		}
		l.daemons[i].box = cmp.Or(l.daemons[i].box, b)
		return b.NS, b.PID, nil
	}
	c, err := h.NewContainer()
	if err != nil {
		return nil, 0, err
	}
	return c.NS, c.PID, nil
}

// attach attaches a new container on the host with index i. It uses the namespace's name, which for a user's container is its PID.
func (l *Line) attach(i int, addr string) (*NS, error) {
	ns, _, err := l.container(i)
	if err != nil {
		return nil, err
	}
	return ns, failure(l.daemons[i].weave("attach", addr+"/24", ns.Name))
}

// Start starts a container on a host, counted from 1, and returns it with its address. It reports the container as Podman's hook does, so
// the container gets a name, a guard and the interception of its queries.
func (l *Line) Start(host int, name string) (ns *NS, addr string, err error) {
	ns, pid, err := l.container(host - 1)
	if err != nil {
		return nil, "", err
	}
	request := fmt.Sprintf(`{"Engine": "podman", "Name": %q, "State": {"id": "%x", "pid": %d},
		"Config": {"process": {"env": ["WEAVE_CIDR=net:default"]}, "linux": {"namespaces": [{"type": "network"}]}}}`, name, sha256.Sum256([]byte(name)), pid)
	dial := func(context.Context, string, string) (net.Conn, error) {
		return net.Dial("unix", filepath.Join(l.daemons[host-1].runDir, "weave-api.sock"))
	}
	client := http.Client{Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}, Timeout: commandLimit}
	response, err := client.Post("http://weave/hook", "application/json", strings.NewReader(request))
	if err != nil {
		return nil, "", err
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	var reply struct{ Addresses []string }
	if err != nil || json.Unmarshal(text, &reply) != nil || len(reply.Addresses) == 0 {
		return nil, "", errors.Join(fmt.Errorf("start %s: %s: %s", name, response.Status, text), err)
	}
	return ns, reply.Addresses[0], nil
}

// Restart calls Relaunch, and returns the Gap between the containers.
func (l *Line) Restart(host int, crash bool, calm time.Duration) (time.Duration, error) {
	return l.from.Gap(lineEnd, calm, time.Minute, func() error { return l.Relaunch(host, crash) })
}

// Relaunch restarts the daemon of a host, counted from 1. A crash kills the daemon and leaves the rest to its supervisor. Otherwise the
// daemon is stopped and launched, as for an upgrade.
func (l *Line) Relaunch(host int, crash bool) error {
	d := l.daemons[host-1]
	if crash {
		return d.kill()
	}
	if err := failure(d.weave("stop")); err != nil {
		return err
	}
	return failure(d.launch(append([]string{"--resume"}, l.again...)...))
}

func (d lineDaemon) kill() error {
	return Eventually(commandLimit, func() error {
		for _, pid := range d.pids() {
			if Listening(pid, d.port) {
				return syscall.Kill(pid, syscall.SIGKILL)
			}
		}
		return fmt.Errorf("no daemon listens on port %d", d.port)
	})
}

// failure returns an error if a command has failed.
func failure(r Result) error {
	if r.RC != 0 || r.Err != nil {
		return fmt.Errorf("%v", r)
	}
	return nil
}
