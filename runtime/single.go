package runtime

import (
	"context"
	"slices"
	"strings"

	"weave.example/weave/internal/util/spelling"
)

// LabelSingle says whether a container's service must run on one host only.
const LabelSingle = "weave.single"

// The labels that Compose gives its containers.
const (
	labelProject = "com.docker.compose.project"
	labelService = "com.docker.compose.service"
	labelOneOff  = "com.docker.compose.oneoff"
	labelNumber  = "com.docker.compose.container-number"
)

// Single returns the value of LabelSingle, and whether the container has that label. A mistyped value counts as true, which is the safe one.
func (c Container) Single() (single, given bool) {
	text, given := c.Labels[LabelSingle]
	on, ok := spelling.Switch(text)
	return given && (on || !ok), given
}

// SingleByVolume reports whether a named volume would make the container's service single. That holds only for a container that Compose
// made, and that lacks LabelSingle.
func (c Container) SingleByVolume() bool {
	_, given := c.Single()
	return !given && c.Composed() && c.Labels[labelNumber]+c.Labels[labelOneOff] != ""
}

// Composed reports whether the container belongs to a service of Compose.
func (c Container) Composed() bool {
	return c.Labels[labelProject] != "" && c.Labels[labelService] != ""
}

// Project returns the container's project of Compose, or "".
func (c Container) Project() string { return c.Labels[labelProject] }

// ReplicaOf returns PROJECT/SERVICE in lower case if `compose up` made the container, and else "". Any other container inherits the project
// and the service from an image that Compose built.
func (c Container) ReplicaOf() string {
	oneOff, _ := spelling.Switch(c.Labels[labelOneOff])
	if !c.Composed() || c.Labels[labelNumber] == "" || oneOff {
		return ""
	}
	return strings.ToLower(c.Service())
}

// OwnsNetwork reports whether a network has a name that Compose gives to those of the container's project.
func (c Container) OwnsNetwork(name string) bool {
	return c.Composed() && strings.HasPrefix(name, c.Labels[labelProject]+"_")
}

// Service returns PROJECT/SERVICE for a container of Compose, and the name of any other. It returns "" for a container of `compose run`
// that lacks its service's names, such as a database's client.
func (c Container) Service() string {
	if !c.Composed() {
		return strings.ToLower(c.Name)
	}
	service := c.Labels[labelService]
	if oneOff, _ := spelling.Switch(c.Labels[labelOneOff]); oneOff && !slices.Contains(c.Aliases, service) && c.Labels[LabelHostname] == "" {
		return ""
	}
	return c.Labels[labelProject] + "/" + service
}

// IsNamedVolume reports whether a volume has its name from the user. Engines name the others like containers' IDs.
func IsNamedVolume(name string) bool { return name != "" && !IsEngineID(name) }

// An Inventory is an Engine that also lists the containers that do not run.
type Inventory interface {
	// All returns all containers, with only their IDs, names, engine and labels.
	All(ctx context.Context) ([]Container, error)
}
