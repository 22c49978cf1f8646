package hook

import (
	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
)

// Trouble is the log message for a problem that a hook reports.
const Trouble = "an engine's hook reports"

// Parse decodes a hook's request.
func Parse(req api.HookRequest) (runtime.Hook, error) {
	h, err := runtime.ParseHook(req.State, req.Config, req.Name, req.Labels)
	h.Container.Engine = req.Engine
	return h, err
}

// Wanted reports whether the container's own settings ask for it to be attached. Other containers can start without a daemon.
func Wanted(req api.HookRequest) (bool, error) {
	h, err := Parse(req)
	if err != nil {
		return false, err
	}
	request, err := runtime.RequestOf(h.Container, req.All)
	return request.Wanted, err
}

// Knows reports whether id is the ID of an engine's container. Podman also runs its hooks for the steps of a build.
func Knows(id string) bool { return runtime.IsEngineID(id) }

// Joins reports whether the container shares the network of another one, which may be attached.
func Joins(req api.HookRequest) bool {
	h, err := Parse(req)
	return err == nil && h.Joins
}
