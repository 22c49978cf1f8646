// Package area lets a test name the areas in which it runs. The flag -area of a test binary selects one area, and `make test AREA=NAME`
// also provides what that area needs. CONTRIBUTING.md describes the areas.
//
// The gate is the set of areas that CI runs. Each test runs in the gate, or else names a test there that it repeats. scripts/testrun
// checks that.
//
// Without the flag, the tests of Hosts run, or else those that -run selects. All functions are safe for concurrent use.
package area
