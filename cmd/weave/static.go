//go:build cgo && !race && !msan && !asan

//go:debug netdns=go

package main

// The program runs in other root file systems, such as a container's, where the host's C library is missing. The go command enables cgo
// wherever it finds a C compiler, and then links dynamically by default. This file makes it link statically.

// #cgo LDFLAGS: -static
import "C"
