package hook

import (
	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
)

// Ignored explains the container's labels and variables that have no effect. It returns nothing if req does not parse, which Wanted reports.
func Ignored(req api.HookRequest) []string {
	h, _ := Parse(req)
	return runtime.IgnoredSettings(h.Container, req.All)
}
