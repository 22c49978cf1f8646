package inventory

import (
	"context"

	"weave.example/weave/internal/node/part"
	"weave.example/weave/internal/node/wiring"
)

// Parts are the parts that know this host's containers.
type Parts struct {
	*part.Daemon
	wiring *wiring.Parts

	Records   *Records
	Engines   Engines
	Residents *Residents
}

// Open loads what the previous run knew of containers.
func Open(ctx context.Context, d *part.Daemon, w *wiring.Parts) (*Parts, error) {
	ps := &Parts{Daemon: d, wiring: w}
	return ps, d.Open(ctx,
		part.Always("load the containers", ps.openRecords),
		part.Always("load the running containers", ps.openResidents),
	)
}

// openRecords loads the records of containers, and creates the clients of their engines.
func (ps *Parts) openRecords(context.Context, *part.Part) (err error) {
	ps.Records = OpenRecords(ps.Store)
	ps.Engines, err = OpenEngines(ps.Cfg, ps.Continues(), ps.Log)
	return err
}

// openResidents loads the containers that run in each namespace.
func (ps *Parts) openResidents(_ context.Context, p *part.Part) error {
	ps.Residents = OpenResidents(ps.wiring.Ports, ps.Cfg.Paths.Run, ps.Log)
	p.Reset = func(context.Context) error { return ps.Residents.Reset() }
	return nil
}
