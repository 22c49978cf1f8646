// Package pcapng encodes the blocks of a pcapng file of Ethernet frames (draft-ietf-opsawg-pcapng).
//
// A file is a Section followed by other blocks. Interfaces are numbered from 0 in the order of their blocks. A file is valid after every
// block. The package has no state.
package pcapng
