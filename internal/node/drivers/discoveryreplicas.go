package drivers

import (
	"maps"
	"slices"
	"strings"

	"weave.example/weave/runtime"
)

// relieve makes each container with a remark unhealthy, if a fit replica can take its requests.
func relieve(all []candidate) {
	if !slices.ContainsFunc(all, func(c candidate) bool { return c.Remark != "" }) {
		return
	}
	served := map[duty]bool{}
	for _, c := range all {
		if c.Remark == "" && c.fit() {
			for _, d := range c.duties() {
				served[d] = true
			}
		}
	}
	for _, c := range all {
		if c.Remark != "" && c.fit() && slices.ContainsFunc(c.duties(), func(d duty) bool { return served[d] }) {
			c.Health = runtime.Unhealthy
		}
	}
}

func (c candidate) fit() bool { return c.Health == runtime.Healthy || c.Health == runtime.Unchecked }

// A duty is what replicas have in common: a name, and their networks and labels.
type duty struct{ name, rest string }

// duties returns one duty for each of the container's names.
func (c candidate) duties() (all []duty) {
	var rest strings.Builder
	for _, i := range c.Interfaces {
		rest.WriteString(i.Network.ID)
	}
	for _, key := range slices.Sorted(maps.Keys(c.Labels)) {
		if !incidental(key) {
			rest.WriteString("\x00" + key + "\x00" + c.Labels[key])
		}
	}
	for _, name := range c.names {
		all = append(all, duty{name, rest.String()})
	}
	return all
}

// incidentalPrefixes begin the labels that weave, engines and their tools set. They differ between replicas, engines and builds.
var incidentalPrefixes = []string{
	"weave", "com.docker.", "desktop.docker.", "io.podman.", "io.container", "io.buildah.", "io.kubernetes.", "org.opencontainers.",
	"org.label-schema.", "org.systemd.", "PODMAN_",
}

// incidental reports whether replicas may differ in a label. Compose's project and service tell unrelated containers apart.
func incidental(key string) bool {
	if key == "com.docker.compose.project" || key == "com.docker.compose.service" {
		return false
	}
	return slices.ContainsFunc(incidentalPrefixes, func(prefix string) bool { return strings.HasPrefix(key, prefix) })
}
