package runtime

import (
	"fmt"
	"slices"
	"strings"
)

// The settings with which a container asks to be attached. The environment variable is Weave Net's.
const (
	EnvAddresses   = "WEAVE_CIDR" // addresses separated by spaces; "": the default subnet; "none": do not attach
	LabelAddresses = "weave.cidr" // the same as a label; the environment variable wins
	LabelAttach    = "weave"      // "true" or "": attach; "false" or "none": do not
	LabelHostname  = "weave.name" // additional DNS names, separated by spaces
	LabelMAC       = "weave.mac"  // the MAC address of its interface
	LabelMTU       = "weave.mtu"  // an MTU below the network's
)

// none is the value that declines an attachment.
const none = "none"

// Request is what a container's own settings ask for.
type Request struct {
	Wanted    bool
	Addresses []string // as `weave attach` takes them; empty asks for one address of the default subnet
	Names     []string // additional DNS names
	MAC       MAC
	MTU       int
}

// Allocates reports whether any of the addresses must be allocated.
func (w Request) Allocates() bool {
	return w.Wanted && (len(w.Addresses) == 0 || slices.ContainsFunc(w.Addresses, func(a string) bool { return strings.HasPrefix(a, "net:") }))
}

// RequestOf reads a container's settings. A shimmed container is attached unless it declines. Others are attached if they ask for it or if
// all is set, but all excludes those that share another namespace or have no network. A container on the host's network is never attached;
// if it asks, RequestOf returns an error for the user.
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
		var ok bool
		if w.Wanted, ok = parseAttach(mark); !ok {
			return Request{}, fmt.Errorf("label %s=%q is neither true nor false", LabelAttach, mark)
		}
	default:
		w.Wanted = c.Shimmed() || (all && !c.Shares() && !c.OnHost() && c.NetworkMode != none)
	}
	if w.Wanted && c.OnHost() && (asked || marked) {
		return Request{}, fmt.Errorf("%s asks for the network but has the host's (--net=host)", c.Name)
	}
	if !w.Wanted || c.OnHost() {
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
