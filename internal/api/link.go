package api

import (
	"fmt"
	"slices"
)

// Link is how a host reaches another, or fails to.
type Link struct {
	Peer     string `json:",omitempty"` // the other host's name; "" if it is not known which host has Address
	NickName string `json:",omitempty"`
	Address  string `json:",omitempty"`
	// State is one of the State constants. It is "established" too for a path without a connection.
	State      string
	Path       string  `json:",omitempty"` // "kernel", "direct", "relayed", "tcp" or "none"
	Via        string  `json:",omitempty"` // of a relayed path: the neighbour, as name(nickname)
	Relay      string  `json:",omitempty"` // that neighbour's nickname, or else its name
	Encryption string  `json:",omitempty"` // "ipsec", "wireguard", a cipher's name, or "none"
	RTT        float64 `json:",omitempty"` // milliseconds; 0: not measured
	Loss       float64 `json:",omitempty"` // percent of heartbeats
	MTU        int     `json:",omitempty"`
	Rate       Rate
	Reason     string    `json:",omitempty"` // why there is no faster path
	Problem    string    `json:",omitempty"` // set if the link needs attention: it is down, loses packets, or takes a detour
	Remedy     string    `json:",omitempty"` // for Problem
	Attempts   []Attempt `json:",omitempty"`
}

// Attempt is an address that a host dials without success.
type Attempt struct {
	Address string
	Error   string // of the last dial
	Refused bool   `json:",omitempty"` // the other end answers, but the passwords differ
}

// Dialling reports whether the link has neither a connection nor a path.
func (l Link) Dialling() bool { return l.State != StateEstablished && l.State != StatePending }

// JoinLinks returns one link for each peer. The first link to a peer that is not Dialling takes the attempts of the others. It takes the
// problem of another if it has none, or if the other is refused.
func JoinLinks(links []Link) (joined []Link) {
	index := map[string]int{}
	for _, l := range links {
		i, twice := index[l.Peer]
		if !twice || l.Peer == "" {
			index[l.Peer], joined = len(joined), append(joined, l)
			continue
		}
		kept := &joined[i]
		if kept.Dialling() && !l.Dialling() {
			*kept, l = l, *kept
		}
		if kept.Problem == "" || l.refused() {
			kept.Problem, kept.Remedy = l.Problem, l.Remedy
		}
		kept.Attempts = slices.Concat(kept.Attempts, l.Attempts)
	}
	return joined
}

func (l Link) refused() bool {
	return slices.ContainsFunc(l.Attempts, func(a Attempt) bool { return a.Refused })
}

// Advice returns the link's problem with its remedy.
func (l Link) Advice() string {
	if l.Remedy == "" {
		return l.Problem
	}
	return l.Problem + "; " + l.Remedy
}

// PathKernel is the Path of a link that the kernel carries.
const PathKernel = "kernel"

// troublingLoss is the loss in percent from which a link needs attention. One lost heartbeat stays below it.
const troublingLoss = 10

// Trouble returns why a link's path needs attention, or "".
func (l Link) Trouble() string {
	var text string
	switch {
	case l.Peer == "":
		return ""
	case l.Path == "relayed":
		text = "relayed by " + l.Relay
	case l.Path == "tcp":
		text = "frames travel inside TCP"
	case l.Path == "none" && l.Reason != "":
		text = "no data path"
	case l.Loss >= troublingLoss:
		return fmt.Sprintf("%.0f%% of heartbeats are lost", l.Loss)
	default:
		return ""
	}
	if l.Reason != "" {
		text += ": " + l.Reason
	}
	return text
}
