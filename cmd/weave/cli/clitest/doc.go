// Package clitest holds the fake parts of a daemon that the tests of the command line and those of the whole program share. The fakes are
// safe for concurrent use.
package clitest
