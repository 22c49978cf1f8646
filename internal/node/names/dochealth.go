// Package health follows the health of this host's containers. Their names carry it, so that every host can leave them out of its answers.
//
// A container's health is read, never derived from events: an event only says when to read it again. So lost and reordered events do no
// lasting harm.
//
// All methods but OnChange are safe for concurrent use.
package names
