// Package enginetest tests an implementation of runtime.Engine against a real engine.
//
// A Rig describes the engine: how to open it, run commands on its host, and start and stop its service. Run executes the table of
// behaviours one after the other. It creates containers with the engine's own command, as a user would, and compares the Engine's results
// with those of that command and of the kernel.
//
// netns-tests/lab builds the hosts and engines. Malformed or slow responses, which no real engine gives, are covered by each client's unit
// tests.
package enginetest
