// Package inetsum computes the Internet checksum (RFC 1071).
//
// A sum is a one's complement sum in 64 bits. Small numbers, such as the length and protocol of a pseudo-header, can start one. A result of
// Add uses all bits, so fold it before adding to it with +.
//
// The functions do not allocate, and are safe for concurrent use.
package inetsum
