// Package process finds the process that stands for a container, and reads the container's files as its programs see them.
//
// All functions are safe for concurrent use.
package process
