// Package lab builds small networks from Linux namespaces for tests, the demo and benchmarks. It provides hosts on a common underlay,
// containers on those hosts, fault injection and traffic generators.
//
// A Lab is one underlay with its hosts. A Host is a network namespace with a link to the underlay and its own directories for a weave
// daemon. A Container is a network namespace that belongs to a host and starts with only lo. Both embed an NS.
//
//	         underlay namespace: bridge br0 10.99.0.254/24, fd99::254/64
//	    h1 |             h2 |             h3 |              (bridge ports)
//	       |                |                |
//	  eth0 |           eth0 |           eth0 |
//	+------+-----+   +------+-----+   +------+-----+
//	| host 1     |   | host 2     |   | host 3     |
//	| 10.99.0.1  |   | 10.99.0.2  |   | 10.99.0.3  |
//	| fd99::1    |   | fd99::2    |   | fd99::3    |
//	+------------+   +------------+   +------------+
//	  c1   c2            c3                c4               (containers)
//
// A Device is a namespace on the underlay without weave. With a Tunnel it is a stock WireGuard client.
//
// Main re-executes the program in new mount, network and PID namespaces. The lab therefore changes nothing on the machine, and everything
// in it, including daemons, ends with the process. Root is not needed if the kernel allows user namespaces.
//
// One goroutine must build a Lab and its parts. NS.Do, the traffic functions and Host.Weave are safe for concurrent use. Several Labs
// may exist at once. They share the process, its mounts and the names of namespaces.
//
// The harness does not use weave lab, so that a fault of the program cannot hide in it. Tests that need delay use that command.
//
// Assertions about weave belong in the tests of the parent folder. This package does not duplicate helpers of package testing.
package lab
