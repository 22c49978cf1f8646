// Package manager keeps track of which peers the kernel path is encrypted for, and with which keys. It chooses between IPsec and WireGuard,
// derives keys from the peers' sessions, and passes the desired state to package xfrm or wireguard.
//
// Encryption for an address is set up (Raise) before any packet is sent to it or accepted from it, and removed (Lower) only after traffic
// has stopped. Changes reach the kernel with Apply.
//
// Each ESP key is installed once, because a new state starts at the first sequence number. The keys of a handshake therefore belong to the
// first Raise that gets them. A later Raise needs another handshake (Keyless). So does a state that another program has removed: its path
// breaks, and is raised again.
//
// A Manager belongs to one goroutine, the session loop of internal/node/dataplane. Which peers use the kernel path is decided there.
//
// Neither end falls back from ESP to WireGuard by itself, because the other end would not know.
package manager
