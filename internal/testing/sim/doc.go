// Package sim runs the cores of many peers in one process, with a simulated clock and one seeded source of randomness. A run of hours takes
// seconds and is exactly repeatable. The package performs the effects of peer.Mesh over a network with latency, refused dials, broken
// connections, partitions and restarts, and calls Check after every step.
//
// Control messages pass through their wire encoding. As on TCP, they are neither lost nor reordered while their connection lasts. Data
// sessions are simulated only by their outcome, PathChanged. For thousands of peers, Config.Fast skips the encoding (sizes stay exact) and
// shares equal records.
//
// TestBusyPairs runs peer.FastPaths on the same clock, over fixed connections. For a large network, run
// go test ./internal/testing/sim -run TestBusyPairs -v -hosts 1000.
//
// Play runs a script. Each line is a verb with arguments, and "#" starts a comment. A command's expected output follows it, after "> ". To
// write the actual output into testdata/*.txt, run go test ./internal/testing/sim -run TestScripts -update.
//
//	seed N · latency 2ms · isolated · limit N   network conditions; before any node
//	nodes a b c                 hosts; the first has address 10.0.0.0
//	twin x b                    a host with b's name and a key of its own
//	clone x b                   a host with a copy of b's state, as it is at that time
//	delay a b 50ms              one way, both directions
//	wall a b                    a cannot dial b; b can still dial a
//	start a b c                 starts or restarts a with the targets b and c
//	grow N                      N more hosts, n1 …, join through the first, 20 a second
//	kill a · leave a            at once · with a goodbye
//	connect a b · forget a b    changes the targets of a running host
//	cut a b · mend a b          nothing passes between a and b · it does again
//	partition a b | c d         groups that cannot talk · heal ends it
//	garbage a N                 a sends N messages that no honest peer sends
//	flood a N                   a sends N new versions of its record at once
//	at 20s                      time passes until 20 s after the start
//	wait 5s CONDITION           time passes until it holds; prints if it does not:
//	    converged               all hold the same records and route without loops
//	    settled                 the same, cheaper: for many peers
//	    peers a N               a knows N peers, itself included
//	    connections a N
//	    route a d b             a's route to d goes via b; "none" for no route
//	    state a b established   the state of a's connection to b, or "none"
//	show peers|routes|connections|trouble a
//	show shape                  degrees and diameter of the control graph
//
// A Network and its Nodes are not safe for concurrent use. The package is for tests and measurements; the product does not import it.
package sim
