package names

import (
	"context"
	"slices"

	"weave.example/weave/internal/api/left"
	"weave.example/weave/runtime"
)

// spreading lists the states in which one container makes its whole pod unfit, the worst first. Others may stop at any time.
var spreading = []runtime.Health{runtime.Unhealthy, runtime.Paused, runtime.Starting}

// combined returns the health of a container or owner together with the other containers of its pod. A pod in which only the infra
// container runs serves nothing, so it counts as starting.
func (m *HealthMonitor) combined(id string) string {
	own := m.conditionOf(id).health()
	if own != "" && own != HealthNew {
		return own
	}
	if m.Residents.Incomplete(id) {
		return string(runtime.Unhealthy)
	}
	others := m.podMates(id)
	if r, _ := m.Residents.Get(id); r.Infra && len(others) == 0 {
		return string(runtime.Starting)
	}
	for _, state := range spreading {
		if slices.ContainsFunc(others, func(r left.Resident) bool { return m.conditionOf(r.ID).Health == state }) {
			return string(state)
		}
	}
	return own
}

// podMates returns the other containers in the pod of a container or owner. Those that merely share a namespace have none.
func (m *HealthMonitor) podMates(id string) []left.Resident {
	others := m.Residents.Beside(id)
	if r, _ := m.Residents.Get(id); r.Infra || slices.ContainsFunc(others, func(r left.Resident) bool { return r.Infra }) {
		return others
	}
	return nil
}

// HasCheck reports whether a container's files show that it has a health check.
func (m *HealthMonitor) HasCheck(c runtime.Container) bool {
	dir := m.Checks.Dir(c)
	return dir != "" && m.Checks.Read(dir) != ""
}

// announce tells the subscribers that the health of containers or owners may have changed.
func (m *HealthMonitor) announce(ctx context.Context, ids ...string) {
	for _, id := range ids {
		for _, f := range m.onChange {
			_ = f(ctx, id)
		}
	}
}

// household returns the ID of a container, those of the others in its namespace, and that of their owner.
func (m *HealthMonitor) household(id string) []string {
	ids := []string{id}
	for _, r := range m.Residents.Beside(id) {
		ids = append(ids, r.ID)
	}
	if owner := m.Residents.OwnerOf(id); owner != "" && !slices.Contains(ids, owner) {
		ids = append(ids, owner)
	}
	return ids
}

// attached reports whether a container has a record, or runs in an attached namespace.
func (m *HealthMonitor) attached(id string) bool {
	_, recorded := m.Records.Get(id)
	return recorded || m.Residents.OwnerOf(id) != ""
}
