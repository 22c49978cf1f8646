// Package nodetest gives the tests of the daemon's parts a store, records and ports, with stand-ins for the kernel and the engines.
package nodetest
