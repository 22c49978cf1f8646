package api

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"

	"weave.example/weave/internal/util/spelling"
)

// The operations on the hosts of the network.
var (
	// Connect adds addresses for the daemon to dial. It adds those that are valid and resolve; the error has a line for each other one. It
	// warns about targets that do not answer or cannot admit this host. See GetPairings for those that can.
	Connect = Op[Targets, Warnings]{Route: "POST /connect"}
	// Forget removes targets, by their text or by the name of their host. It warns about those that match nothing.
	Forget = Op[Targets, Warnings]{Route: "POST /forget"}
	// Expel makes all hosts refuse a host, and returns its name.
	Expel = Op[PeerRef, string]{Route: "POST /expel"}
	// Admit accepts a host that was expelled, or reinstalled with a new key, and returns its name.
	Admit = Op[PeerRef, string]{Route: "POST /admit"}
	// GetPairings describes some targets after Connect or a launch. It leaves out what is no target.
	GetPairings = Op[Targets, []Pairing]{Route: "POST /pairings"}
	// AdmitSecret admits the host that has made a Pairing's secret.
	AdmitSecret = Op[AdmitRequest, None]{Route: "POST /admit/secret"}
	// Invite returns an invitation for hosts that do not know the password. A network without a password gets one.
	Invite = Op[InviteRequest, string]{Route: "POST /invite"}
	// CancelInvitations withdraws all of the host's open invitations. It warns if there are none.
	CancelInvitations = Op[None, Warnings]{Route: "DELETE /invite"}
)

// Targets lists addresses of peers, as the user typed them.
type Targets struct {
	Peers   []string `form:"peer"`
	Replace bool     `form:"replace,loose"` // Connect replaces the whole list
}

// A Pairing says how far this host has got with a target.
type Pairing struct {
	Target    string
	Connected bool
	Secret    string // with which the target's owner can admit this host; "" unless it has another password
}

// AdmitRequest is the request of AdmitSecret.
type AdmitRequest struct {
	Secret string `form:"secret"`
	Wait   bool   `form:"wait,loose"` // fail unless the other host uses the secret within seconds
}

// PeerRef selects a host.
type PeerRef struct {
	Peer string `form:"peer"` // its name or nickname
}

// Complete checks that there is a name.
func (q *PeerRef) Complete() error {
	if q.Peer == "" {
		return Invalid("peer is missing")
	}
	return nil
}

// InviteRequest describes an invitation.
type InviteRequest struct {
	Addresses []string       `form:"address"` // that new hosts dial; if there are none, the daemon chooses them
	For       InvitationTime `form:"for"`
}

// Complete checks the addresses.
func (q *InviteRequest) Complete() error {
	for _, address := range q.Addresses {
		if _, _, err := ParseTarget(address); err != nil {
			return Invalid(err.Error())
		}
	}
	return nil
}

// InvitationTime is the time during which any number of hosts may use an invitation. Zero means that one host may.
type InvitationTime time.Duration

// MaxInvitation is the longest InvitationTime.
const MaxInvitation = 30 * 24 * time.Hour

func (t InvitationTime) String() string { return time.Duration(t).String() }

// Set parses a time in the syntax of spelling.ParseDuration.
func (t *InvitationTime) Set(text string) error {
	d, err := spelling.ParseDuration(text)
	if err != nil || d < time.Second || d > MaxInvitation {
		return Invalid(fmt.Sprintf("invalid time %q, should be 1s to %gd, such as 30m", text, MaxInvitation.Hours()/24))
	}
	*t = InvitationTime(d)
	return nil
}

// Resolver looks up the addresses of a host name. *net.Resolver implements it.
type Resolver interface {
	LookupNetIP(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// ParseTarget splits a peer address of the form host[:port]. port is "" if it is not given. An IPv6 address needs brackets if a port
// follows. The error text is Weave Net's.
func ParseTarget(target string) (host, port string, err error) {
	invalid := fmt.Errorf("invalid peer name %q, should be host[:port]", target)
	bare, bracketed := target, false
	if strings.HasPrefix(target, "[") && strings.HasSuffix(target, "]") {
		bare, bracketed = target[1:len(target)-1], true
	}
	if addr, ok := parseIP(bare); ok && (addr.Is6() || !bracketed) {
		return addr.String(), "", nil
	}
	host = target
	if strings.Contains(target, ":") {
		host, port, err = net.SplitHostPort(target)
		if _, ok := parsePort(port); err != nil || !ok {
			return "", "", invalid
		}
	}
	if !validHost(host) {
		return "", "", invalid
	}
	return host, port, nil
}

// CheckTarget returns an error if target is malformed or its name does not resolve.
func CheckTarget(ctx context.Context, resolver Resolver, target string) error {
	host, _, err := ParseTarget(target)
	if err != nil {
		return err
	}
	if _, ok := parseIP(host); ok {
		return nil
	}
	if _, err := resolver.LookupNetIP(ctx, "ip", host); err != nil {
		return fmt.Errorf("cannot resolve peer %q: %w", target, err)
	}
	return nil
}

// validHost reports whether host is an IP address or a plausible host name. It allows underscores, which are common in practice. The check
// keeps other text away from resolvers, logs and terminals.
func validHost(host string) bool {
	if _, ok := parseIP(host); ok {
		return true
	}
	return len(host) <= 253 && !strings.Contains(host, "..") && host != "" && host[0] != '-' && host[0] != '.' &&
		plain(host)
}

// parseIP parses an IP address. An IPv6 zone must look like an interface name.
func parseIP(text string) (netip.Addr, bool) {
	addr, err := netip.ParseAddr(text)
	return addr, err == nil && plain(addr.Zone())
}

// plain reports whether text has only letters, digits, hyphens, dots and underscores.
func plain(text string) bool {
	return strings.Trim(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._") == ""
}

// parsePort parses a port from 1 to 65535.
func parsePort(text string) (uint16, bool) {
	n, err := strconv.ParseUint(text, 10, 16)
	return uint16(n), err == nil && n > 0
}
