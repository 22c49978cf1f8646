// Package fakeapi is an API server of Kubernetes for tests: objects in memory, to be listed, watched and changed by HTTP.
//
// It knows no kinds and checks nothing that a cluster would check. What it does as one does are versions, pages, watches with bookmarks,
// conflicts, and what goes wrong: Forget makes it answer 410 to who was away, Cut ends all connections in the middle of an event, Refuse
// makes it answer requests with an error.
//
// All methods may be called concurrently.
package fakeapi
