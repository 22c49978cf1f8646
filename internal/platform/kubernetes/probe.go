package kubernetes

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"time"
)

// probeTimeout bounds one probe, including its response.
const probeTimeout = 5 * time.Second

// Probe answers the kubelet's probes. The kubelet runs a command in the pod, whose output appears in the pod's events.
type Probe struct {
	mu          sync.Mutex
	problems    map[string]string // current problems, by component
	alive       func(context.Context) error
	needsDaemon bool
}

// needDaemon sets whether the pod is not ready without a daemon of its own, even if no component has a problem.
func (p *Probe) needDaemon(need bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.needsDaemon = need
}

// Set records why a component does not work; "" means that it works. It reports whether that is a change.
func (p *Probe) Set(part, why string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.problems == nil {
		p.problems = map[string]string{}
	}
	if p.problems[part] == why {
		return false
	}
	if p.problems[part] = why; why == "" {
		delete(p.problems, part)
	}
	return true
}

// Watch sets the function that checks whether the daemon is alive. nil means that no daemon runs.
func (p *Probe) Watch(alive func(context.Context) error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.alive = alive
}

// Serve answers probes on a unix socket until ctx ends.
func (p *Probe) Serve(ctx context.Context, path string) error {
	_ = os.Remove(path)
	l, err := net.Listen("unix", path)
	if err != nil {
		return fmt.Errorf("open the socket for probes: %w", err)
	}
	defer l.Close()
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	for {
		conn, err := l.Accept()
		if err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return fmt.Errorf("open the socket for probes: %w", err)
		}
		go p.answer(ctx, conn)
	}
}

func (p *Probe) answer(ctx context.Context, conn net.Conn) {
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(probeTimeout))
	what, err := bufio.NewReader(conn).ReadString('\n')
	if err != nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout*4/5)
	defer cancel()
	_, _ = io.WriteString(conn, p.status(ctx, strings.TrimSpace(what)))
}

// status returns the current problems, or "ok". The probe "alive" fails only if a daemon runs and does not answer.
func (p *Probe) status(ctx context.Context, what string) string {
	p.mu.Lock()
	alive, needsDaemon := p.alive, p.needsDaemon
	lines := slices.Sorted(maps.Values(p.problems))
	p.mu.Unlock()
	var err error
	if alive != nil {
		err = alive(ctx)
	}
	if err != nil {
		lines = append(lines, fmt.Sprintf("the daemon does not answer: %v", err))
	} else if what == "alive" {
		lines = nil
	} else if needsDaemon && alive == nil && len(lines) == 0 {
		return "the daemon does not run yet"
	}
	return cmp.Or(strings.Join(lines, "\n"), "ok")
}

// QueryProbe sends the probe "ready" or "alive" to the socket at path.
func QueryProbe(path, what string) error {
	conn, err := net.DialTimeout("unix", path, probeTimeout)
	if err != nil {
		return errors.New("'weave kube' does not run in this container")
	}
	defer conn.Close()
	_ = conn.SetDeadline(time.Now().Add(probeTimeout))
	if _, err := fmt.Fprintln(conn, what); err != nil {
		return err
	}
	answer, err := io.ReadAll(conn)
	if err != nil || string(answer) == "ok" {
		return err
	}
	return errors.New(string(answer))
}
