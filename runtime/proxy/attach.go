package proxy

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"
)

const (
	killTimeout = 20 * time.Second // for ending a container that could not be attached
	exitTimeout = time.Second      // for an engine to hear of the end of a container
	exitPoll    = 5 * time.Millisecond

	codeNoExec, codeNotFound = 126, 127 // what the shim ends with where its command cannot run
)

// impossible ends a container that was started with a command which cannot run, and tells the client as Docker would have: to
// Docker it is the shim that starts.
func (p *Proxy) checkCommand(ctx context.Context, c call) *reply {
	info, ok := p.engine.container(ctx, c)
	if !ok || !info.waits() {
		return nil
	}
	main := processOf(info.State.Pid)
	why := main.missing()
	// It may have been attached and ended already. The engine hears of that a moment later.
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

// attached waits until the container that was started is on the network. If it cannot be, it is killed, unless it ran
// before, and the client gets the reply. One that has to wait longer, for an address, is attached when there is one, whether
// its client waits or not; its program is held back until then and the shim says why.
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

// warned adds a warning to the answer to a container's creation; docker's client prints it.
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
