package drivers

import (
	"context"

	"weave.example/weave/runtime"
)

// A Driver is a network driver that an engine calls without naming the container. It learns the rest from the engine's events.
type Driver interface {
	// Notice is called with each of the engine's events before it is handled. It must not block.
	Notice(runtime.Event)
	// Listed is called with the engine's running containers whenever it has connected, before they are attached.
	Listed(context.Context, []runtime.Container)
	// Started is called when one of its containers runs or has joined a network, before it is attached as its record says.
	Started(context.Context, runtime.Container) error
	// Renamed is called when one of its containers has a new name.
	Renamed(runtime.Container)
	// Ended is called when one of its containers has exited or was removed.
	Ended(id string)
}

// noDriver stands in for the Driver of an engine that has none.
type noDriver struct{}

func (noDriver) Notice(runtime.Event)                             {}
func (noDriver) Listed(context.Context, []runtime.Container)      {}
func (noDriver) Started(context.Context, runtime.Container) error { return nil }
func (noDriver) Renamed(runtime.Container)                        {}
func (noDriver) Ended(string)                                     {}

func (w *Watcher) driverOf(engine string) Driver {
	if d := w.Drivers[engine]; d != nil {
		return d
	}
	return noDriver{}
}
