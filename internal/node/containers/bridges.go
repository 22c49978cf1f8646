package containers

import (
	"context"
	"encoding/json"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/docker"
)

// keyBridges is the state file's key for the names of Docker's bridges. After a boot Docker starts containers before it answers requests.
const keyBridges = "docker/bridges"

// RestoreBridges closes the bridges that Docker had in the previous run, until Docker names its present ones.
func (cs *Containers) RestoreBridges() {
	var names []string
	if text, ok := cs.Store.Get(keyBridges); ok && json.Unmarshal(text, &names) == nil && cs.engine(config.EngineDocker) != nil {
		cs.Bridge.CloseBridges(config.EngineDocker, names)
	}
}

// followBridges keeps Docker's bridges closed until ctx ends. The caller passes all of the engine's events to note, which never blocks.
func (es *Engines) followBridges(ctx context.Context, e *engine) (note func(runtime.Event)) {
	client, ok := e.client.(*docker.Engine)
	if !ok || es.cs.Bridge == nil {
		return func(runtime.Event) {}
	}
	changed := make(chan struct{}, 1)
	es.running.Go(func() {
		var retry <-chan time.Time // nil unless the last attempt has failed
		for {
			select {
			case <-ctx.Done():
				return
			case <-changed:
			case <-retry:
			}
			names, err := client.Bridges(ctx)
			if err != nil {
				if retry == nil && ctx.Err() == nil {
					e.log.Warn("cannot list Docker's bridges; containers on a new one with a custom name may reach weave's through the host", "err", err)
				}
				retry = time.After(engineRetryMax)
				continue
			}
			retry = nil
			es.cs.Bridge.CloseBridges(config.EngineDocker, names)
			es.cs.Store.KeepJSON(keyBridges, names)
		}
	})
	return func(ev runtime.Event) {
		if ev.Change == runtime.Watching || ev.Change == runtime.NetworksChanged {
			select {
			case changed <- struct{}{}:
			default:
			}
		}
	}
}
