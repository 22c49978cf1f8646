// Package calls lets one host call a method of another and read its reply as a stream. The survey, flows, captures and traces use it.
// Serve and Ask do the same for the operations of package api.
//
// Calls travel as messages of the mesh, so they reach every host that gossip reaches, also when no data path works. The mesh signs the
// messages. This package encrypts them end to end, so a host that forwards a capture cannot read it.
//
// The caller pulls. It sends a Read, gets one Data, and sends the next Read. It repeats a Read that gets no answer, so a lost message costs
// time but no bytes. A host forgets a call whose caller has gone silent. Each host spends at most half of a neighbour's budget for gossip
// on calls, which is about 1 MB a second.
//
// Handle and Serve must be called before Run. All other methods are safe for concurrent use. A reply belongs to one goroutine.
package calls

//go:generate protoc -I ../../../.. --go_out=../../../.. --go_opt=paths=source_relative internal/node/cluster/calls/calls.proto
