package policies

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/policies/workloads"
	"weave.example/weave/runtime/kubernetes"
	"weave.example/weave/runtime/kubernetes/client"
)

// API paths of the kinds that only the inventory needs.
const (
	services  = "/api/v1/services"
	endpoints = "/apis/discovery.k8s.io/v1/endpointslices"
)

var errNotListed = errors.New("the API server has not answered yet")

// takeStock passes the updates of one kind to the inventory.
func takeStock[T kubernetes.Object](ctx context.Context, l *PodEnforcer, kind string, update func([]T, []kubernetes.Key)) {
	feed := client.Feed[T]{
		Client: l.api, Path: kind,
		OnError: func(err error) {
			l.mu.Lock()
			defer l.mu.Unlock()
			if l.unlisted[kind] != nil || err == nil || client.IsForbidden(err) { // in an outage, kube-proxy keeps its state too
				l.unlisted[kind] = err
			}
		},
		OnUpdate: func(u client.Update[T]) {
			l.mu.Lock()
			defer l.mu.Unlock()
			update(u.Put, u.Gone)
			l.unlisted[kind], l.services = nil, nil
		},
	}
	feed.Run(ctx)
}

// unreadable returns the error for objects that the API server has not listed.
func unreadable(what string, err error) error {
	if client.IsForbidden(err) {
		return fmt.Errorf("weave may not list the cluster's %s; apply the ClusterRole in the manifest of this release", what)
	}
	return fmt.Errorf("weave cannot list the cluster's %s: %w", what, err)
}

// Services returns the cluster's Services. The caller must not modify them.
func (l *PodEnforcer) Services() ([]api.ClusterService, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err := cmp.Or(l.unlisted[services], l.unlisted[endpoints], l.unlisted[pods]); err != nil {
		return nil, unreadable("Services", err)
	}
	if l.services == nil {
		l.services = l.inventory.Services()
	}
	return l.services, nil
}

// WorkloadOf returns the workload of the container with these labels as NAMESPACE/NAME, or "" if it is no known pod.
func (l *PodEnforcer) WorkloadOf(labels map[string]string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.inventory.WorkloadOf(kubernetes.Key{Namespace: labels[api.LabelPodNamespace], Name: labels[api.LabelPodName]})
}

// Workloads returns the cluster's workloads. It asks the API server for their selectors.
func (l *PodEnforcer) Workloads(ctx context.Context) ([]api.Workload, error) {
	declared := map[workloads.Owner]kubernetes.Selector{}
	for _, kind := range []string{"Deployment", "StatefulSet", "DaemonSet"} {
		var list struct{ Items []kubernetes.Controller }
		if err := l.api.Get(ctx, "/apis/apps/v1/"+strings.ToLower(kind)+"s", &list); err != nil {
			return nil, unreadable(kind+"s", err)
		}
		for _, c := range list.Items {
			declared[workloads.Owner{Kind: kind, Key: c.Key()}] = c.Spec.Selector
		}
	}
	l.mu.Lock()
	all := l.inventory.Pods()
	l.mu.Unlock() // enforcement must not wait while all pairs are compared
	return all.Workloads(declared), nil
}
