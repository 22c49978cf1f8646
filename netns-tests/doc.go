// Package netnstests tests the built weave binary on the real kernel, as a user would. Hosts and containers are network namespaces (package
// lab). Every step is a command line, and every check looks at behaviour that users can see.
//
//	go test ./netns-tests                     builds weave and runs the area hosts; -area selects another
//	WEAVE_BIN=bin/weave go test ./netns-tests -run TestTraffic -v
//	WEAVE_LAB_RACE=1 go test ./netns-tests    with the race detector in the daemons too
//
// The tests need user namespaces and access to /dev/net/tun, but neither root nor a network. A test that lacks a prerequisite is skipped
// and says how to get it.
//
// A test first names its areas with area.In. It then calls t.Parallel, unless it measures time, or changes or counts what all labs share:
// the process, its mounts and its directory.
package netnstests
