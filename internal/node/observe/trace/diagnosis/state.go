package diagnosis

import (
	"cmp"
	"fmt"
	"strings"

	"weave.example/weave/internal/api"
)

// paused is the api.Interface.Health of a paused container.
const paused = "paused"

// state adds a step if an end's programs cannot use a connection that its kernel completes.
func (t *tracing) state(e End) {
	f := finding{
		api.CauseContainerPaused, arrived, e.Name + " is paused: its kernel handles packets, but its programs do not run",
		fmt.Sprintf("run 'docker unpause %s' or 'podman unpause %[1]s' on %s", cmp.Or(e.OwnName, e.Name), e.Host),
	}
	if e.Inside != nil && e.Inside.backlogged() { // the pause has filled the queue
		f.stops |= inDestination
	}
	switch {
	case e.Inside != nil && e.Inside.Frozen:
		t.fail("state", api.Measured, f)
	case e.Health == paused:
		t.fail("state", api.Computed, f)
	case e.Health != "":
		t.caveat("%s is %s", e.Name, e.Health)
	}
}

// attachRemedy says how an unattached container gets into the network of the other end.
func attachRemedy(e, other End) string {
	c := e.Unattached
	switch {
	case len(c.Problems) > 0:
		return fmt.Sprintf("on %s, %s", e.Host, strings.Join(c.Problems, "; "))
	case c.OnHost:
		return fmt.Sprintf("it uses the network of its host: create it without '--network host', or run 'weave expose' on %s and use that address", e.Host)
	case other.Network != "" && other.Network != api.DefaultNetwork:
		return fmt.Sprintf("run '%s network connect %s %s' on %s", c.Engine, other.Network, c.Name, e.Host)
	}
	return fmt.Sprintf("run 'weave attach %s' on %s", c.Name, e.Host)
}
