package addon

import (
	"context"
	"net/http"
	"time"

	"weave.example/weave/runtime/kubernetes/client"
)

// markAvailable clears the node's condition NetworkUnavailable. Some clouds set it to keep pods off a node until its network is ready.
func (c *Cluster) markAvailable(ctx context.Context) error {
	const condition = "NetworkUnavailable"
	path := "/api/v1/nodes/" + c.Node
	for {
		var node struct {
			Metadata struct {
				ResourceVersion string `json:"resourceVersion"`
			} `json:"metadata"`
			Status struct {
				Conditions []map[string]any `json:"conditions"`
			} `json:"status"`
		}
		if err := c.Client.Get(ctx, path, &node); err != nil {
			return err
		}
		changed := false
		for _, is := range node.Status.Conditions {
			if is["type"] == condition && is["status"] == "True" {
				now := time.Now().UTC().Format(time.RFC3339)
				is["status"], is["reason"], is["message"], is["lastTransitionTime"], is["lastHeartbeatTime"] = "False", "WeaveIsUp", "weave runs on this node", now, now
				changed = true
			}
		}
		if !changed {
			return nil
		}
		err := c.Client.Patch(ctx, path+"/status", node, nil) // the patch replaces the whole list, so it carries the version that was read
		if !client.Is(err, http.StatusConflict) {
			return err
		}
	}
}
