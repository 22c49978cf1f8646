package docker

import (
	"context"
	"slices"
	"strings"
)

// Stranded returns the names of containers that have a restart policy and whose last start failed with one of these
// texts, the newest first.
//
// Deprecated: Use [Engine.Failures].
func (e *Engine) Stranded(ctx context.Context, texts []string) (names []string, err error) {
	failures, err := e.Failures(ctx)
	for _, f := range slices.Backward(failures) {
		if slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(f.Error, text) }) {
			names = append(names, f.Name)
		}
	}
	return names, err
}
