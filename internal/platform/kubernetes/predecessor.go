package kubernetes

import (
	"context"
	"fmt"
	"net/netip"
	"os"

	"weave.example/weave/internal/launch"
)

// A Predecessor is another add-on that may have the node's bridge and CNI plugin. Its methods return at once if it has not.
type Predecessor interface {
	// Dismiss returns once the add-on has been told to end, and the ConfigMap has its settings.
	Dismiss(context.Context, Successor) error
	// Await returns once it has ended on this node. It may replace Host.RunNode.
	Await(context.Context) error
	// Present reports whether the bridge or the plugin is still its own.
	Present() bool
}

// A Successor is what a Predecessor may use of a Pod.
type Successor struct {
	*Pod
	Cluster *Cluster
	Probe   *Probe
	Map     string // API path of the ConfigMap
	Planned bool   // weave has started on this node before
	// Rehearse returns an error if the daemon could not start with a range.
	Rehearse func(context.Context, netip.Prefix) error
	// Install installs the CNI plugin, after which new pods wait for the daemon. Only Await may call it.
	Install func() error
}

// succeed returns the daemon's options once the node is free. It plans while the predecessor still carries the traffic.
func (p *Pod) succeed(ctx context.Context) (opts launch.Options, err error) {
	if p.Predecessor == nil {
		return p.options(ctx)
	}
	_, planned := p.memory.Plan()
	err = p.Predecessor.Dismiss(ctx, Successor{
		Pod: p, Cluster: p.cluster, Probe: p.probe, Map: p.cluster.mapPath(), Planned: planned, Rehearse: p.rehearse, Install: p.installPlugin,
	})
	if err == nil {
		opts, err = p.options(ctx)
	}
	if err == nil {
		err = p.Predecessor.Await(ctx)
	}
	return opts, err
}

// rehearse implements Successor.Rehearse.
func (p *Pod) rehearse(ctx context.Context, r netip.Prefix) error {
	tun, err := os.OpenFile("/dev/net/tun", os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("%w: run 'modprobe tun' on the node, or make the container privileged", err)
	}
	defer tun.Close()
	opts, err := p.Options(Plan{Range: r})
	if err != nil {
		return err
	}
	if _, err := p.cluster.Plan(ctx, r); err != nil {
		return err
	}
	return p.setPasswords(ctx, &opts.Node)
}
