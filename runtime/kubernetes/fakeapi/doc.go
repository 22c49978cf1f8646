// Package fakeapi is an in-memory Kubernetes API server for tests. Its objects can be read, listed, watched, patched and deleted over HTTP.
//
// It knows no kinds and validates nothing. It implements versions, pages, watches with bookmarks, and conflicts. Forget, Cut and Refuse
// inject faults.
//
// All methods are safe for concurrent use.
package fakeapi
