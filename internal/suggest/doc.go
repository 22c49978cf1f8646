// Package suggest writes the policy that allows some flows and denies everything else.
//
// The replicas of a service become one group, so the policy holds when they move or multiply. Beyond that it allows nothing that was not
// seen: rules are joined only if they differ in just their sources, their destinations or their protocols.
//
// Its functions are pure.
package suggest
