package single

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer"
)

// View is what a host knows of all claims. The zero value has none.
type View struct {
	Own      map[string]Claim     // by ID
	Complete bool                 // all reachable peers have listed what they know
	Peers    map[peer.Name]uint64 // as in Reachable

	others    map[string][]Hosted    // by service, the oldest first
	former    []Hosted               // of all hosts
	named     map[string][]standing  // by short name, the strongest first; see Indexed
	doubts    map[string]doubt       // by project
	spread    map[string][]peer.Name // see Core.spread
	heard     heard
	self      peer.Name
	nickname  string
	ephemeral bool // see Config
	full      bool // see Core
}

// Hosted is a claim of another host.
type Hosted struct {
	Claim
	Host      peer.Name
	Nickname  string
	Reachable bool
}

func byAge(a, b Hosted) int { return cmp.Or(cmp.Compare(a.Since, b.Since), a.Host.Compare(b.Host)) }

// Contested reports whether a local claim could be a copy: other hosts have claims, or this one is ephemeral.
func (v *View) Contested() bool { return len(v.others) > 0 || v.ephemeral }

// Rival returns the oldest rival of a local claim, or nil.
func (v *View) Rival(c Claim) *Hosted {
	for _, o := range v.others[c.Service] {
		if !o.Copy && (o.Single || c.Single || o.Volume && c.Yields) && o.meets(c) {
			return &o
		}
	}
	return nil
}

// Inherit returns a claim with what this host has of its service: the moves of names, and the right to run beside other hosts. A service with
// a Volume has that right if its claim does not yield.
func (v *View) Inherit(c Claim) Claim {
	for _, o := range slices.AppendSeq(v.Former(), maps.Values(v.Own)) {
		if o.Service == c.Service && !o.Copy {
			c.Yields = c.Yields && (o.Yields || !o.Volume)
			c = c.with(Claim{Moves: o.Moves})
		}
	}
	return c
}

// Refusal tells the user why a local container is a copy, and what to do.
func (v *View) Refusal(c Claim) string {
	r := v.Rival(c)
	if r == nil && v.ephemeral && c.Single {
		return messagef("%s has the label weave.single, but this host is ephemeral and would take the service's data with it, so it gets no names. "+
			"Run it on a host without --ephemeral, or remove the label", c.Name)
	}
	if r == nil {
		return messagef("%s has no names, because another host had %s first. No other host has it now: "+
			"restart this container if it has the right data, or else remove it", c.Name, c.Service)
	}
	why := "weave.single"
	if !c.Single && !r.Single {
		why = "it has a named volume"
	}
	text := fmt.Sprintf("%s belongs to %s (%s), so %s here is a copy and gets no names. Remove the copy", c.Service, r.Nickname, why, c.Name)
	if strings.Contains(c.Service, "/") {
		text += ", and give Compose's 'up' and 'run' the option --no-deps"
	}
	if !c.Single && !r.Single {
		text += "; or label the service weave.single=false if each host is to have its own data"
	}
	if r.Reachable {
		return messagef("%s. If the data is here, keep its volume, and remove %s on %s instead", text, r.Name, r.Nickname)
	}
	return messagef("%s. %s is not reachable; if it is gone for good, run 'weave remove %[2]s'", text, r.Nickname)
}

// Problems describes this host's copies, the running copies of its services, and its services with a volume that run elsewhere too.
func (v *View) Problems() (texts []string) {
	if v.full {
		texts = append(texts, errFull.Error()+". Further services with a named volume are not single")
	}
	for _, c := range v.Own {
		if c.Copy {
			if c.Running || v.Rival(c) != nil {
				texts = append(texts, v.Refusal(c))
			}
			continue
		}
		var also []string
		for _, o := range v.others[c.Service] {
			switch {
			case !o.meets(c) || !o.Running || !o.Reachable:
			case o.Copy:
				texts = append(texts, messagef("%s belongs to this host, but the copy %s runs on %s and may have taken writes. "+
					"Check its data, and remove it there", c.Service, o.Name, o.Nickname))
			case c.Running && c.Volume && o.Volume:
				also = append(also, o.Nickname)
			}
		}
		if len(also) > 0 {
			texts = append(texts, messagef("%s has a named volume and also runs on %s, so its name leads to different data. If it is one database, "+
				"remove the copies, label it weave.single=true and give Compose the option --no-deps. Otherwise label it weave.single=false",
				c.Service, strings.Join(union(also, nil), ", ")))
		}
	}
	return union(texts, nil)
}

// messagef formats a message that includes names from other hosts.
func messagef(format string, args ...any) string {
	return spelling.Printable(fmt.Sprintf(format, args...), spelling.NoLimit, spelling.Marked)
}
