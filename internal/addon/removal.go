package addon

import (
	"context"
	"fmt"
	"sync/atomic"

	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
)

// Removal finds out whether the DaemonSet of this pod is deleted, which tells the end of the add-on from that of a pod.
//
// It is known before the pod hears of its own end: the service account is often deleted by the same command, and nobody could be asked by then.
type Removal struct {
	Cluster *Cluster
	Pod     string // this one's name

	deleted atomic.Bool
}

// Deleted tells whether the DaemonSet is there no more, nor another by its name, whose pods take over.
func (r *Removal) Deleted() bool { return r.deleted.Load() }

// controlled is an object with what decides over its life.
type controlled struct {
	Meta struct {
		kubernetes.Meta
		DeletionTimestamp string
		OwnerReferences   []struct{ Kind, Name string }
	} `json:"metadata"`
}

func (c *controlled) Metadata() *kubernetes.Meta { return &c.Meta.Meta }

// Run follows the DaemonSet until ctx ends. An error means that the node will keep what weave made.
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
			Tell: func(u client.Update[*controlled]) {
				there := false
				for _, d := range u.Put {
					there = there || d.Meta.DeletionTimestamp == ""
				}
				r.deleted.Store(!there)
			},
		}
		feed.Run(ctx)
		return nil
	}
	return fmt.Errorf("pod %s belongs to no DaemonSet", r.Pod)
}
