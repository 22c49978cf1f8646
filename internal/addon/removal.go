package addon

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
)

// Removal detects whether this pod's DaemonSet has been deleted. That distinguishes the removal of the add-on from the end of one pod.
//
// It watches in advance, because the same command often deletes the service account. The API server could not be asked when the pod stops.
type Removal struct {
	Cluster *Cluster
	Pod     string // name of this pod

	deleted atomic.Bool
}

// Deleted reports whether the DaemonSet is gone and has not been replaced by one of the same name.
func (r *Removal) Deleted() bool { return r.deleted.Load() }

// controlled is an object with its owners and deletion time.
type controlled struct {
	Meta struct {
		kubernetes.Meta
		DeletionTimestamp string
		OwnerReferences   []struct{ Kind, Name string }
	} `json:"metadata"`
}

func (c *controlled) Metadata() *kubernetes.Meta { return &c.Meta.Meta }

// Run watches the DaemonSet until ctx ends. After an error, weave's interfaces and files stay on the node when the pod ends.
func (r *Removal) Run(ctx context.Context) error {
	namespace := r.Cluster.Client.Namespace()
	var pod controlled
	if err := r.Cluster.await(ctx, "/api/v1/namespaces/"+namespace+"/pods/"+r.Pod, &pod); err != nil {
		return err
	}
	for _, o := range pod.Meta.OwnerReferences {
		if o.Kind != "DaemonSet" {
			continue
		}
		feed := client.Feed[*controlled]{
			Client: r.Cluster.Client, Path: "/apis/apps/v1/namespaces/" + namespace + "/daemonsets", Fields: "metadata.name=" + o.Name,
			OnUpdate: func(u client.Update[*controlled]) {
				r.deleted.Store(!slices.ContainsFunc(u.Put, func(d *controlled) bool { return d.Meta.DeletionTimestamp == "" }))
			},
		}
		feed.Run(ctx)
		return nil
	}
	return fmt.Errorf("pod %s belongs to no DaemonSet", r.Pod)
}
