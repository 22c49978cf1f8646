// Package firewall keeps weave's nftables rules on a host and in containers.
//
// A Firewall owns these tables in the namespace of a bridge, here "weave":
//
//	inet weave                          exposed subnets, forwarded ports, access to the host   hosttable.go, ports.go, bridges.go, gateway.go
//	                                    IP forwarding for weave alone                          forwarding.go
//	ip weave-service                    redirection of DNS to the name server                  redirect.go, dockernames.go
//	bridge weave                        guards against spoofed addresses                       guard.go
//	bridge weave-policy                 the network's policy                                   policy*.go
//	bridge weave-flows                  counts of all traffic, while somebody looks            observer.go
//	bridge, inet weave-ingress, -egress policies of pods                                       podpolicy.go
//
// It also puts rules with its own comment at the head of other programs' chains that drop by default, because an accept in one table does
// not undo a drop in another. Where it cannot, it asks firewalld or reports what real packets show (passage.go). In a container it writes the tables weave (multicast.go), weave-virtual (container.go),
// weave-fence-a or -b (fence.go) and weave-outlet (outlet.go), and in the namespace of a user's Podman weave-detour (detour.go).
//
// Policies track flows in dynamic sets. Many kernels lack nf_conntrack_bridge, and it would send every frame through the host's connection
// tracking.
//
// Each segment has a Firewall of its own, which follows the host's policy (policysegments.go). A change of members costs its table only
// set elements, unless the table has judged a changed address (policyseen.go).
//
// Which rules are wanted is decided in package runtime. The tables of the kernel path belong to package fastdp.
package firewall
