// Package policies enforces the network's policy on this host, and the network policies of a Kubernetes cluster.
//
// Enforcer owns policy.Core, which keeps the policy and the endpoints of all hosts in sync. Enforcer computes the addresses that each rule
// applies to (stack/filter) and passes them to the kernel or, without root, to the data plane.
//
// # Distribution
//
// `weave policy set` sends PUT /policy. If filter.Parse accepts the text, Enforcer makes it the next version of the network's single
// document. The document is saved, enforced locally and then broadcast in one message. Conflicts are resolved by the higher version, then
// author, then text, so all copies converge in any order. A peer that lacks the document receives it with the answer to its first request.
//
// An audit never replaces an enforced policy. It becomes a draft, which follows that policy as comments in the same text (draft.go). The
// enforcers ignore it, and package flows computes its verdicts from the traffic that has passed.
//
// The core also gossips endpoints: the names, engine labels and addresses of each attachment. Only an endpoint's origin announces it, in
// one small versioned message per change; digests detect lost messages. filter.Members maps endpoints to the addresses on each side of a
// rule, and reports what a change adds and removes.
//
// Another host confirms a change through a call, which it answers once the change is in force there (confirm.go). Commands on the policy
// wait for that, and so does Admit, which precedes every new interface (own.go). What is not known by then carries filter.UnknownLabel.
// Admit does not wait for a host that still owes an earlier confirmation (laggards.go). Two containers stay apart if one of their hosts
// knows both. A stalled host starts none, and waits for this host before it starts the next. Two hosts that run and owe each other a
// confirmation do not wait, and learn of each other's new containers only when their messages pass again.
//
// The stopped containers that may start in an endpoint's namespace stay on their host (stopped.go).
//
// # Enforcement
//
// With a bridge, runtime/netlink writes an nftables table of the bridge family. A new text takes effect in one transaction that holds only
// the difference; a change of members adds or deletes set elements. runtime.PlanPolicy splits the rules into chains by port and operand, at
// boundaries chosen by hash, so a small edit changes few chains. A chain is named after the hash of its content. If an incremental update
// is impossible, the table is rebuilt.
//
// Each separate network is a namespace, and has a table of its own. While all its endpoints are guarded against spoofing, no other member's
// address appears there, so the table has only their share of the policy (runtime.Census). The loop writes the tables whose share has changed
// in turns between its inputs (writing.go), so it answers meanwhile, and a later policy overtakes an earlier one. Commands, confirmations and
// Admit wait for the last table. At the start, a network keeps the table of the daemon before until its turn, so frames do not wait for it.
//
// The rules record flows in sets with timeouts, because many kernels lack connection tracking for bridges. Replies therefore pass, and a
// packet of an established flow costs one or two lookups. The table hooks into the bridge's forward, input and output, so it covers every
// port, whichever path carries frames to other hosts. Packets for the host itself are filtered in prerouting, before NAT can change their
// addresses.
//
// Without a bridge, the data plane calls filter.Filter.Judge for each frame from a local port or a peer. That costs one atomic load without
// a policy, and a lock-free table lookup with one.
//
// A change of the policy or its members keeps the flow table, but each flow is evaluated again on its next packet; a reply is evaluated by
// the rules for the opposite direction. After a change of members, only a table that has judged a changed address does that. This
// package's tests send the same frames through both enforcers and compare the verdicts.
//
// The policy fails closed (closed.go). Admit refuses an endpoint that it cannot cover. For what runs already, the firewall closes a bridge
// whose table the kernel refuses (runtime.PolicyRefusal), and two added rules deny the addresses beyond the limits of endpoints. lapses.go
// reports these states.
//
// Anti-spoofing is separate. It restricts the source addresses of one port, by a second nftables table that runs before the bridge learns,
// or by filter.Guard. It applies to engines' containers, not to plain namespaces.
//
// The Enforcer gets the host's own endpoints from the Roster, and puts those of all hosts into a members.Table.
//
// # Labels and the outside
//
// A claim is what an endpoint asks for with the label weave.allow-from (claims.go). The rules of this host's claims precede those of the
// policy in the same table or filter, so that both share one table of flows. A new claim is written like a new policy; a further replica
// only changes members. Other hosts know a claim from the endpoint's labels, and use it to explain and to wait for confirmations.
// CheckLabels precedes Admit. It tries an audit on the kernel, so that a refused label closes nothing.
//
// Traffic to the outside passes no bridge of weave. A runtime.Fence in the container's namespace therefore holds the rules of the label
// weave.allow-out, and those of the policy that name addresses (fences.go). Admit returns once it is written.
//
// # Kubernetes
//
// A PodEnforcer watches pods, namespaces and policies (runtime/kubernetes/client), translates them with a netpolicy.Core, and passes the
// rules to the kernel through a PodBridge. It changes nothing until all three kinds have been listed. The rules of an earlier daemon stay
// in force until then, and the current rules stay while the API server is unavailable.
//
// The PodEnforcer also lists workloads and Services (package workloads), for traces, flows and suggested policies. Enforcement does not
// wait for it, so it works under a role that may not read them.
//
// The cluster knows a pod's labels before the pod runs, but its addresses only later. The code that assigns the addresses therefore calls
// AwaitPod, which returns once the kernel's rules cover them. While the kernel refuses the rules, AwaitPod fails and the bridge is closed
// (runtime.PolicyRefusal).
//
// Its methods other than Restore and Run are safe for concurrent use, even before Run. The network's own policy applies in addition.
//
// Kubernetes objects are not gossiped. Each node gets them sooner from the API server, and the node that starts a pod knows its labels
// before any other node knows its address.
package policies
