package single

import "weave.example/weave/peer"

// Input is an event or request for Core.Step.
type Input interface{ input() }

// Tick advances the time. Send it when Deadline is reached; extra ticks are harmless.
type Tick struct{}

// Want makes the claim of a local container, or adds to it. A claim that is not Single and has no Volume or Moves is kept only as a copy.
type Want struct {
	Claim
	Starting bool // the container's program has yet to run, so a copy is judged anew
}

// Runs says whether a local container runs.
type Runs struct {
	ID      string
	Running bool
}

// Release ends the claim of a local container.
type Release struct{ ID string }

// Retract takes a network out of the claim of a local container that has failed to enter it, or has left it.
type Retract struct{ ID, Network string }

// Present lists the projects that have containers on this host, running or not, sorted. Their names may be moved to this host.
type Present struct{ Projects []string }

// Gone lists all hosts that have left for good. Their claims are dropped, and ignored while they are listed. If this host is listed, it
// yields to every rival.
type Gone struct{ Hosts []peer.Name }

// Reachable lists the reachable peers with their incarnations. Send it whenever that changes.
type Reachable struct{ Peers map[peer.Name]uint64 }

// Message is a message from another peer's Core.
type Message struct {
	From peer.Name
	Data []byte // not retained
}

func (Tick) input()      {}
func (Want) input()      {}
func (Runs) input()      {}
func (Release) input()   {}
func (Retract) input()   {}
func (Present) input()   {}
func (Gone) input()      {}
func (Reachable) input() {}
func (Message) input()   {}

// Effects are the results of a Step, which the driver performs in field order.
type Effects struct {
	Save    map[peer.Name][]byte // for Core.Restore; a nil value deletes
	Publish *View                // nil = unchanged
	Send    []peer.SendMessage   // the driver sets the Channel
	Reply   *Reply               // to a request
}

// Reply answers a request. Err is set if the claim was not recorded. A copy is no error; the View marks it.
type Reply struct{ Err error }
