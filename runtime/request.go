package runtime

import (
	"fmt"
	"slices"
	"strings"
)

// How a container says what addresses it wants. The environment is Weave Net's way.
const (
	EnvAddresses   = "WEAVE_CIDR" // address arguments with spaces between, "" = the default subnet, "none" = leave it alone
	LabelAddresses = "weave.cidr" // the same as a label; the environment goes before it
	LabelAttach    = "weave"      // "true" or "": attach it; "false" or "none": do not
	LabelHostname  = "weave.name" // names for DNS with spaces between, besides the container's own
	LabelMAC       = "weave.mac"  // the MAC address of its interface
	LabelMTU       = "weave.mtu"  // an MTU below the network's
)

// none is the value that asks for nothing.
const none = "none"

// Request is what a container's own settings ask for.
type Request struct {
	Wanted    bool
	Addresses []string // as `weave attach` takes them; none of them: one of the default subnet
	Names     []string // for DNS, besides its own
	MAC       MAC
	MTU       int
}

// Allocates tells whether any of the addresses is to be chosen by the network.
func (w Request) Allocates() bool {
	return w.Wanted && (len(w.Addresses) == 0 || slices.ContainsFunc(w.Addresses, func(a string) bool { return strings.HasPrefix(a, "net:") }))
}

// RequestOf reads a container's settings. shimmed containers, which the proxy made to wait for the interface, are wanted
// unless they say otherwise; others only if they say so, or if all are. Containers with the host's network never are:
// one that asks for addresses nevertheless gets the error to show. One that shares another's namespace is only wanted
// if it asks for addresses.
func RequestOf(c Container, all bool) (Request, error) {
	w := Request{Names: strings.Fields(c.Labels[LabelHostname])}
	text, asked := c.Getenv(EnvAddresses)
	if !asked {
		text, asked = c.Labels[LabelAddresses]
	}
	mark, marked := c.Labels[LabelAttach]
	switch {
	case asked && strings.TrimSpace(text) == none:
		return Request{}, nil
	case asked:
		w.Wanted, w.Addresses = true, strings.Fields(text)
	case marked:
		switch strings.ToLower(strings.TrimSpace(mark)) {
		case "", "true", "yes", "1", "on":
			w.Wanted = true
		case "false", "no", "0", "off", none:
		default:
			return Request{}, fmt.Errorf("label %s=%q is neither true nor false", LabelAttach, mark)
		}
	default:
		w.Wanted = c.Shimmed() || (all && !c.Shares() && !c.OnHost())
	}
	if w.Wanted && c.OnHost() {
		if asked || marked {
			return Request{}, fmt.Errorf("%s asks for the network but has the host's (--net=host)", c.Name)
		}
		return Request{}, nil
	}
	if !w.Wanted {
		return Request{}, nil
	}
	var err error
	if w.MAC, err = ParseMAC(c.Labels[LabelMAC]); err != nil {
		return Request{}, fmt.Errorf("label %s: %w", LabelMAC, err)
	}
	if w.MTU, err = ParseMTU(c.Labels[LabelMTU]); err != nil {
		return Request{}, fmt.Errorf("label %s: %w", LabelMTU, err)
	}
	return w, nil
}
