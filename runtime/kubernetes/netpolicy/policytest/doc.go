// Package policytest provides a small cluster and a table of network policies, each with the connections that it allows.
//
// The cluster has two nodes and the namespaces x, y and z. Each namespace has the pods a, b and c, which serve ports 80 and 81 of each
// protocol. Pod h in x uses its node's network. out1 and out2 are hosts outside the cluster.
//
// Tests compare the table with the translation of policies, with an oracle, and with real traffic.
package policytest
