package addresses

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"weave.example/weave/ipam"
	"weave.example/weave/peer"
)

// maxAdvised is how many missing targets get a remedy of their own.
const maxAdvised = 5

// A missingTarget is a target without a connection, and its most telling attempt.
type missingTarget struct {
	target string
	peer.ConnView
}

// electors returns the number of peers of which the first ring needs a majority, this host and its targets, and those that are missing. It
// skips targets that will never be dialled again, such as the host's own address.
func electors(v *peer.View) (count int, missing []missingTarget) {
	attempts := map[string]peer.ConnView{}
	for _, c := range v.Connections {
		if c.Conn == 0 {
			attempts[c.Address] = c
		}
	}
	count = 1
	for _, target := range v.Targets {
		var tried []peer.ConnView
		for _, port := range []uint16{v.Self.Port, peer.DefaultPort} {
			address, _ := peer.ParseTarget(target, port) // the mesh has checked it
			if c, ok := attempts[address]; ok {
				tried = append(tried, c)
			}
		}
		if slices.ContainsFunc(tried, func(c peer.ConnView) bool { return c.State == peer.StateFailed && c.Retry.IsZero() }) {
			continue
		}
		count++
		if len(tried) > 0 && v.Peer(tried[0].Expected) == nil {
			refused := slices.IndexFunc(tried, func(c peer.ConnView) bool { return c.Cause.Refused() })
			missing = append(missing, missingTarget{target, tried[max(refused, 0)]})
		}
	}
	return count, missing
}

// advice says what to do about the targets that the first ring waits for. It returns "" if there are none.
func advice(missing []missingTarget, init ipam.Init) string {
	var sentences, targets []string
	for _, m := range missing {
		targets = append(targets, m.target)
		_, port, _ := net.SplitHostPort(m.Address)
		switch {
		case len(sentences) == maxAdvised:
		case m.Cause.Refused():
			sentences = append(sentences, fmt.Sprintf("%s refuses this host's password: run 'weave connect %[1]s' here, which says what to run there", m.target))
		case m.Cause == peer.CauseClosed || m.Cause == peer.CauseUnanswered || m.Reason == "":
			sentences = append(sentences, fmt.Sprintf("%s does not answer: run 'weave launch' there, and open its port %s", m.target, port))
		default:
			sentences = append(sentences, m.target+" is not connected: 'weave status connections' says why")
		}
	}
	if len(targets) > 0 && init.Mode == ipam.InitConsensus && init.Count == 0 { // otherwise the targets do not decide the majority
		sentences = append(sentences, "To go on alone, run 'weave forget "+strings.Join(targets, " ")+"'")
	}
	return strings.Join(sentences, ". ")
}
