package containers

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/internal/ticker"
	"weave.example/weave/runtime/docker"
	"weave.example/weave/runtime/plugin"
)

const (
	// aloneTries limits the starts of a container that another one's start disturbs. The last gets any address.
	aloneTries = 5
	alonePause = 300 * time.Millisecond
)

// needsOther lists parts of Docker's errors for a container that shares a namespace with a stopped one, or is linked to it.
var needsOther = []string{"non running container", "is not running"}

// watchStranded calls startStranded whenever Docker connects, and after each stall of this process, until ctx ends.
func (cs *Containers) watchStranded(ctx context.Context, engine *docker.Engine, connects <-chan struct{}) {
	tick := ticker.New(plugin.StallTimeout / 2)
	defer tick.Stop()
	for last := time.Now(); ; {
		due := true
		select {
		case <-ctx.Done():
			return
		case <-connects:
		case <-tick.C:
			due = time.Since(last) >= plugin.StallTimeout
		}
		if due {
			cs.startStranded(ctx, engine)
		}
		last = time.Now()
	}
}

// startStranded starts the containers that Docker failed to restart because weave was not running or has put them off, and then those that
// depend on them. Docker does not retry.
func (cs *Containers) startStranded(ctx context.Context, engine *docker.Engine) {
	texts := []string{plugin.TextAbsent, errStartsAlone.Error()}
	for _, driver := range cs.Cfg.Plugin.Drivers {
		texts = append(texts, "plugin "+strconv.Quote(driver), driver+".sock")
	}
	var errs []error
	for _, texts := range [][]string{texts, needsOther} {
		names, err := engine.Stranded(ctx, texts)
		errs = append(errs, err)
		if len(names) == 0 {
			break
		}
		for _, name := range slices.Backward(names) { // the oldest first
			cs.Log.Info("starting a container that Docker could not restart without weave", "container", name)
			errs = append(errs, cs.startAlone(ctx, engine, name))
		}
	}
	if err := errors.Join(errs...); err != nil && ctx.Err() == nil {
		cs.Log.Warn("cannot start containers with a restart policy; start them with 'docker start'", "err", err)
	}
}

// startAlone starts a container. It tries again if the container has missed its earlier address.
func (cs *Containers) startAlone(ctx context.Context, engine *docker.Engine, name string) error {
	cs.retrying.Store(&name)
	defer cs.retrying.Store(nil)
	for try := 1; ; try++ {
		if try == aloneTries {
			cs.retrying.Store(nil)
		}
		err := engine.Start(ctx, name)
		if err == nil || try == aloneTries || !strings.Contains(err.Error(), errStartsAlone.Error()) || !sleep(ctx, alonePause) {
			return err
		}
	}
}
