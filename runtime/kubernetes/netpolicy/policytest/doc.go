// Package policytest has a small cluster and a table of network policies for it, each with who may reach whom over which port.
//
// The cluster has the namespaces x, y and z on two nodes, in each of them the pods a, b and c, which serve the ports 80 and 81 of each
// protocol, and in x the pod h in its node's own network. Out1 and out2 are hosts that are not in the cluster.
//
// Tests hold against the table the translation of policies, an oracle, and real traffic.
package policytest
