package docker

import (
	"context"
	"encoding/json"
	"time"

	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/util/failure"
)

// keyBridges is the state file's key for the names of Docker's bridges. After a boot Docker starts containers before it answers requests.
const keyBridges = "docker/bridges"

// restoreBridges closes the bridges that Docker had in the previous run, until Docker names its present ones.
func (d *Part) restoreBridges() {
	var names []string
	if text, ok := d.Store.Get(keyBridges); ok && json.Unmarshal(text, &names) == nil && d.Bridge != nil {
		d.Bridge.CloseBridges(config.EngineDocker, names)
	}
}

// bridgesRetry is the pause after Docker has failed to list its bridges.
const bridgesRetry = 5 * time.Second

const textBridges = "cannot list Docker's bridges, so containers on a new one with a custom name may reach weave's through the host"

// FollowBridges keeps Docker's bridges closed until ctx ends.
func (d *Part) FollowBridges(ctx context.Context) error {
	var retry <-chan time.Time // nil unless the last attempt has failed
	for d.Bridge != nil {
		select {
		case <-ctx.Done():
			return nil
		case <-d.bridges:
		case <-retry:
			if !d.engine.Connected() { // Notice is called when it is back
				failure.Note(d.Log, nil, textBridges)
				retry = nil
				continue
			}
		}
		names, err := d.client.Bridges(ctx)
		if retry != nil && ctx.Err() == nil { // a single error may come from a Docker that is stopping
			failure.Note(d.Log, err, textBridges)
		}
		if err != nil {
			retry = time.After(bridgesRetry)
			continue
		}
		retry = nil
		d.Bridge.CloseBridges(config.EngineDocker, names)
		d.Store.KeepJSON(keyBridges, names)
	}
	return nil
}
