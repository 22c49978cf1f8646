// Package workloads knows a cluster as its operators do: as workloads and Services. It is a pure core: it uses no socket, clock, file or
// goroutine. Nothing that is enforced depends on it.
//
// A pod's workload follows from the pod alone, by the names that Deployments give their ReplicaSets and CronJobs their Jobs. Deleted pods
// are remembered, because their flows outlast them.
//
// A Service's backends come from its EndpointSlices, as those of kube-proxy do. These have resolved the named target ports.
//
// An Inventory is not safe for concurrent use.
package workloads
