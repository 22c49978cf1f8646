package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

const (
	killTimeout = 20 * time.Second // for ending a container that cannot run or be attached
	exitTimeout = time.Second      // for the engine to notice that a container has exited
	exitPoll    = 5 * time.Millisecond

	codeNoExec, codeNotFound = 126, 127 // the shim's exit codes if its command cannot run
)

// checkCommand stops a started container whose command cannot run, and returns the error that Docker would give. Docker cannot detect that
// itself, because it only starts the shim.
func (p *Proxy) checkCommand(ctx context.Context, c call) *reply {
	info, ok := p.engine.container(ctx, c)
	if !ok || !info.waits() {
		return nil
	}
	main := processOf(info.State.Pid)
	why := main.missing()
	// The container may already have been attached and have exited. The engine notices that a moment later.
	for began := time.Now(); why == "" && main.ended(); time.Sleep(exitPoll) {
		if info, ok = p.engine.container(ctx, c); !ok || time.Since(began) > exitTimeout {
			return nil
		}
		if info.State.Running {
			continue
		}
		if code := info.State.ExitCode; code != codeNoExec && code != codeNotFound {
			return nil
		}
		command := append(info.Config.Entrypoint[1:], info.Config.Cmd...)
		why = missing(command, info.Config.Env, func(name string) (uint32, error) { return p.engine.stat(ctx, c, name) })
		break
	}
	if why == "" {
		return nil
	}
	limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), killTimeout)
	defer cancel()
	if err := p.engine.stop(limited, c); err != nil {
		p.cfg.Log.Warn("cannot stop a container whose command cannot run", "container", c.id, "err", err)
	}
	return failure(c, http.StatusBadRequest, "unable to start container process: "+why)
}

// awaitAttach waits until a started container is attached. If attaching fails, it kills the container, unless that was already running, and
// returns an error for the client. After AttachLimit it lets the client go. The container is then attached as soon as an address is
// available; until then the shim delays its program and says why.
func (p *Proxy) awaitAttach(ctx context.Context, c call, status int) *reply {
	if status != http.StatusNotModified {
		if refusal := p.checkCommand(ctx, c); refusal != nil {
			return refusal
		}
	}
	limited, cancel := context.WithTimeoutCause(ctx, p.cfg.AttachLimit, errAttachLimit)
	defer cancel()
	err := p.cfg.Network.Attach(limited, c.id)
	if err == nil || ctx.Err() != nil {
		return nil
	}
	if errors.Is(context.Cause(limited), errAttachLimit) {
		p.cfg.Log.Warn("a container that was started waits to be attached", "container", c.id, "since", p.cfg.AttachLimit)
		return nil
	}
	text := fmt.Sprintf("weave cannot attach container %s: %v", c.id, err)
	p.cfg.Log.Warn("a container that was started is not attached", "container", c.id, "err", err)
	if status != http.StatusNotModified {
		limited, cancel := context.WithTimeout(context.WithoutCancel(ctx), killTimeout)
		defer cancel()
		if err := p.engine.kill(limited, c); err != nil {
			p.cfg.Log.Warn("cannot kill a container that is not attached", "container", c.id, "err", err)
		}
	}
	return failure(c, http.StatusInternalServerError, text)
}

var errAttachLimit = errors.New("time limit")

// addWarning adds a warning to the response to a create. docker prints it.
func addWarning(body []byte, warning string) []byte {
	created, err := parseObject(body)
	if err != nil {
		return body
	}
	var warnings []string
	if err := created.read("Warnings", &warnings); err != nil {
		return body
	}
	created.set("Warnings", append(warnings, warning))
	return encodeOr(body, created)
}
