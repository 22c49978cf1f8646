// Package docker is a client of Docker 20.10 to 29, or of another engine with Docker's API from version 1.40 on.
//
// An Engine stands for one endpoint, a unix or TCP socket. It keeps working when the engine is down, restarts, or returns as another
// version. To do so it discards its API client, with the negotiated version, when the engine rejects that version or cannot be reached.
//
// All methods are safe for concurrent use. No goroutine outlives the call that started it.
//
// The package does not interpret a container's settings (see runtime.RequestOf) or decide when to watch again. Package runtime/proxy serves
// the same API to other clients.
package docker
