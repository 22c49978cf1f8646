package diagnosis

import (
	"fmt"

	"weave.example/weave/internal/api"
)

// tunnel adds the step for the way from a source client to its host. The probe starts at that host, and so passes these faults.
func (t *tracing) tunnel() {
	e, c := t.From, t.From.Client
	switch {
	case e.Gateway == nil:
	case e.Gateway.Silent:
		t.fail("path", api.Measured, finding{
			api.CauseClientOffline, arrived, fmt.Sprintf("the client %s no longer answers %s at %s", c.Name, e.Host, c.Endpoint),
			"wake the device, and switch its tunnel on; if it is on, open the UDP port of its Endpoint",
		})
	case c.OtherEndpoint != "":
		t.fail("path", api.Measured, finding{
			api.CauseDuplicateAddress, arrived, fmt.Sprintf("the file of %s is in use at both %s and %s", c.Name, c.Endpoint, c.OtherEndpoint),
			"give each device its own file with 'weave client add'",
		})
	default:
		t.add("path", api.Measured, "the client %s answers %s from %s", c.Name, e.Host, c.Endpoint)
	}
	t.caveat("the probe started at %s, so the device's own routes, firewall and resolver are not tested", e.Host)
}

// staleFile returns the fault of a client whose file has no route to the end's network.
func (e End) staleFile() (f finding, stale bool) {
	if e.Client == nil {
		return f, false
	}
	for _, n := range e.Client.Networks {
		if n.Name == e.Network && n.Fault != "" {
			return finding{text: fmt.Sprintf("the file of %s does not lead to the network %s", e.Client.Name, n.Name), remedy: n.Fault}, true
		}
	}
	return f, false
}

// joinRemedy says how one of two ends gets into the other's network. It returns otherwise unless one is a client.
func joinRemedy(a, b End, otherwise string) string {
	if a.Kind != Client {
		a, b = b, a
	}
	if a.Kind != Client || a.Client == nil {
		return otherwise
	}
	command := "weave client enable " + a.Client.Name
	for _, n := range a.Client.Networks {
		if n.Name == b.Network {
			return otherwise
		}
		command += " --network " + n.Name
	}
	return fmt.Sprintf("run '%s --network %s', and put the line that it prints into the client's file", command, b.Network)
}
