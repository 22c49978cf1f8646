// Package proxy relays Docker's API between clients and their engine, and attaches the containers that they create.
//
// It changes a new container to start with the wait shim (see runtime/shim), which delays the program until the interface is ready. It
// delays the response to a start until the container is attached. Other requests pass with their paths, queries, end-to-end header fields
// and bodies unchanged.
//
//	client            proxy                                engine
//	  | create          | inspect the image                  |
//	  |---------------->| entrypoint /w/w, bind, DNS ------->|
//	  | start           |----------------------------------->| runs /w/w, which waits
//	  |---------------->|              204 <-----------------|
//	  |                 | Network.Attach: interface, address | /w/w becomes the container's program
//	  |            204  |                                    |
//	  |<----------------|                                    |
//
// Docker 29.2 and later also speak HTTP/2, mostly for gRPC. The proxy accepts HTTP/2 if the engine does, and makes the same changes.
//
// # Nouns
//
//   - A Proxy relays between clients and one engine, its upstream.
//   - A session is one client's connection. An exchange is one request on it, with the response.
//   - A call classifies a request: one of the few that are changed, or any other.
//   - A tunnel is an exchange whose connection may become a raw stream: attach, exec, or any protocol upgrade.
//
// New, Listen and the methods of Proxy may be called from any goroutine. Run waits for all requests before it returns. A Network's methods
// are called concurrently.
//
// The node attaches, allocates and names behind Network, also for containers that were started without the proxy.
//
// Formats: Docker Engine API (docs.docker.com/reference/api/engine), HTTP/1.1 (RFC 9112).
package proxy
