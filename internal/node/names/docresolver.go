// Package resolver decides what a name means to a container whose DNS queries weave gets first.
//
// A name means what it would mean if all of the container's networks were its engine's bridges: links decide first, then the first network
// that has the name (meaning.go). asker.go says which addresses the container sees, and which of its queries weave answers alone. Each engine
// contributes what it knows of its own networks, as an Engine.
//
// The package changes nothing, and is safe for concurrent use. Package names serves the answers.
package names
