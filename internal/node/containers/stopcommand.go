package containers

import (
	"fmt"
	"strings"

	"weave.example/weave/internal/api"
	"weave.example/weave/runtime"
)

// StopCommand returns the command with which a user takes an interface off its network.
func (cs *Containers) StopCommand(i api.Interface) string {
	r, _ := cs.recordOf(i.ID)
	project, _, composed := strings.Cut(runtime.Container{Labels: r.Labels}.Service(), "/")
	switch {
	case r.Engine != "" && composed:
		return fmt.Sprintf("%s compose -p %s down", r.Engine, project)
	case r.Engine != "":
		return r.Engine + " stop " + r.Name
	}
	words := []string{"weave detach"}
	if i.Segment != 0 {
		words = append(words, fmt.Sprint("--network ", i.Segment))
	}
	words = append(words, api.Texts(runtime.Remove(i.Addresses, cs.Cfg.Addresses.Beside(i.Addresses)))...)
	target := i.Name
	for _, p := range cs.Ports.Of(i.ID) {
		target = p.Target.Text
	}
	return strings.Join(append(words, target), " ")
}
