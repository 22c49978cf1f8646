package drivers

import (
	"context"
	"fmt"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
	"weave.example/weave/stack/filter"
)

// A label that restricts connections must hold from a container's first packet. A plugin, a hook or the shim delays the program until it
// does. Without these, weave learns of the container too late, and refuses it whether or not it has sent anything.

// checkLate returns an error if a container runs already in the namespace t, and its labels forbid attaching it now. LabelFrom does not,
// because it concerns only the interface that is still to come.
func (d *Deps) checkLate(c runtime.Container, t runtime.Target) error {
	if r, _ := d.Records.Get(c.ID); r.Dir != "" || c.Shimmed() || d.Ports.OwnerIn(t) != "" { // only a hook tells the directory
		return nil
	}
	if err := filter.CheckLabels(c.Labels); err != nil {
		return api.Invalid(err.Error())
	}
	if c.Labels[runtime.LabelOut] != "" && c.NetworkMode != "none" {
		return api.Invalid("the label " + runtime.LabelOut + " cannot hold from the first packet of a container that is attached after its " +
			"start; create it in a weave network, through weave's proxy, or with Podman's hook")
	}
	return nil
}

// checkStarted returns an error if a container that its engine has started must not run on.
func (w *Watcher) checkStarted(c runtime.Container) error {
	self, runs := w.Residents.Get(c.ID)
	if !runs || !runtime.Restricted(c.Labels) && filter.CheckLabels(c.Labels) == nil {
		return nil
	}
	if c.Shares() && self.Dir == "" {
		return runtime.ErrSharedLabel
	}
	if _, wanted, _ := w.desiredRecord(c, false); !wanted || w.Withdrawals.KeptOff(self.Namespace) {
		return nil
	}
	return w.checkLate(c, self.Namespace)
}

// refuseLate kills a container that checkStarted refuses, and returns the reason. That is a problem until the container is removed.
func (w *Watcher) refuseLate(ctx context.Context, c runtime.Container) error {
	why := w.checkStarted(c)
	if why == nil {
		w.conditions.refused.Delete(c.ID)
		return nil
	}
	text := fmt.Sprintf("weave kills the container %s whenever it starts: %v", c.Name, why)
	w.Log.Warn(text)
	w.conditions.refused.Store(c.ID, &condition{problem: problem{text: text}, container: c})
	if err := w.Engines.Named(c.Engine).Client().Kill(ctx, c.ID); err != nil {
		return fmt.Errorf("%w; kill it: %w", why, err)
	}
	return why
}
