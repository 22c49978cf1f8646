// Package skip skips tests that lack a prerequisite, and names the prerequisite even without -v.
//
// The go command hides the output of a package whose tests pass. The reasons therefore go to the go command's own standard error, each
// once. All functions are safe for concurrent use.
package skip
