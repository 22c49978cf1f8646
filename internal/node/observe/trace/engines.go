package trace

import (
	"context"
	"time"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/observe/trace/diagnosis"
)

const engineTimeout = 5 * time.Second // for a host's engines to list their containers

// findRunning serves the operation of that name.
func (t *Tracer) findRunning(ctx context.Context, text string) (api.RunningContainers, error) {
	if err := awaitTurn(ctx, t.searches); err != nil {
		return api.RunningContainers{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, engineTimeout)
	defer cancel()
	return t.host.FindRunning(ctx, text), nil
}

// running asks the hosts' engines for containers that the survey lacks. Such a container is unattached, or has the ends of the one whose
// namespace it shares. unasked lists the engines that have not answered.
func (t *Tracer) running(ctx context.Context, s view, text string) (ends []diagnosis.End, unasked []string) {
	name, hosts := api.AtHost(text, s.Hosts, func(h api.Host) (string, string) { return h.Name, h.NickName })
	if hosts == nil {
		hosts = s.Hosts
	}
	replies := askAll(ctx, t, hosts, findRunning, name)
	for i, h := range hosts {
		for _, engine := range replies[i].Unasked {
			unasked = append(unasked, engine+" on "+h.Label())
		}
		for _, c := range replies[i].Containers {
			if c.Owner == "" {
				ends = append(ends, diagnosis.End{Kind: diagnosis.Container, Name: c.Name, Host: h.Label(), Peer: h.Name, Unattached: &c})
				continue
			}
			for _, p := range s.containers(c.Owner + "@" + h.Name) {
				ends = append(ends, endsOf(p, "")...)
			}
		}
	}
	return ends, unasked
}
