package docker

import (
	"context"

	"github.com/moby/moby/client"
)

// DataRoot returns the directory of the engine's files. With --userns-remap it is below the one that --data-root names.
func (e *Engine) DataRoot(ctx context.Context) (dir string, err error) {
	err = e.Call(ctx, "ask for the data directory", func(ctx context.Context, api *client.Client) error {
		got, err := api.Info(ctx, client.InfoOptions{})
		dir = got.Info.DockerRootDir
		return err
	})
	return dir, err
}
