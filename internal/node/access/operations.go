package access

import (
	"context"
	"net"

	"weave.example/weave/internal/api"
)

// Operations returns the operations on the host's memberships. Services has api.Expose and api.Hide, which may name ports.
func (e *Exposure) Operations() []api.Handler {
	return []api.Handler{api.Value(api.ListJoined, func() []api.Interface { return append([]api.Interface{}, e.View().Joined()...) })}
}

// Describe adds the host's addresses to its description.
func (e *Exposure) Describe(_ context.Context, d *api.Description) {
	v := e.View()
	d.Addresses = v.Default.Addresses
	d.Joined = v.Joined()
	d.AddProblems(api.ProblemInterface, v.Default.Problem)
	for _, m := range v.Separate {
		d.AddProblems(api.ProblemService, m.Problem)
	}
}

// Shown returns the host's lines of `weave ps`: that of the default network, and one for each separate network.
func (e *Exposure) Shown() (lines []api.Container) {
	if link := e.cfg.Stack.Link(0); link.Exists {
		lines = append(lines, api.Container{ID: OwnerID, MAC: link.MAC[:], Addresses: link.Addresses})
	}
	for _, i := range e.View().Joined() {
		mac, _ := net.ParseMAC(i.MAC) // formatted by publish
		lines = append(lines, api.Container{ID: OwnerID, MAC: mac, Addresses: i.Addresses})
	}
	return lines
}

// Operations returns the operations for the host's programs.
func (pr *Programs) Operations() []api.Handler {
	return []api.Handler{api.Dial.By(pr.dial), api.Ping.By(pr.ping), api.LookupName.By(pr.lookupName), api.GetDenial.By(pr.denial)}
}
