package netlink

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// A segment of a host is a Host of its own: a network namespace with a bridge, the TAP that leads to other hosts, the ports of
// containers, and nothing else. So the kernel keeps segments apart from each other and from the host: nobody in one can reach an address
// of the host's, or have the host forward anything, and there are no rules that would have to say so.
//
//	containers        segment 7                      host
//
//	ethwe7 ═══ vethwepl… ── bridge weave ── TAP · · · · · · · · · · user space
//	eth0 ═════ vethwes…  ──┘
//
// The name server listens in there as well, see Within. The namespace is kept by a mount, see Config.Segments, so that it outlives the
// daemon. Policy and MTU follow the host's; the guard of ports is as on the common Ethernet.

// CloseSegment gives up the descriptors of a segment. It leaves all interfaces to the kernel.
func (h *Host) CloseSegment(number uint16) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closeSegment(number)
}

func (h *Host) closeSegment(number uint16) {
	if s := h.segments[number]; s != nil {
		delete(h.segments, number)
		h.DropPolicySegment(number)
		h.DropFastSegment(number)
		s.Close()
	}
}

// keepBridged keeps frames that only cross the segment's bridge from iptables. Nobody has rules for them in there, and ours are of the family
// bridge; but where there is br_netfilter, each new namespace begins by passing them (net/bridge/br_netfilter_hooks.c).
func bypassIptables(s *netns.NS) {
	for _, family := range []string{"iptables", "ip6tables", "arptables"} {
		_ = s.SetSysctl("net/bridge/bridge-nf-call-"+family, "0") // it is there from Linux 5.3 on, with br_netfilter
	}
}

// OpenSegment makes a segment with its bridge, or adopts what an earlier daemon left. CloseSegment leaves that there, RemoveSegment removes
// it.
func (h *Host) OpenSegment(number uint16) (*Host, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.cfg.Segments == "" || number == 0 || h.segment != 0 {
		return nil, fmt.Errorf("open segment %d: there is no place for it", number)
	}
	s, err := h.openSegment(number)
	if err != nil {
		return nil, fmt.Errorf("open segment %d: %w", number, err)
	}
	h.segments[number] = s
	return s, nil
}

func (h *Host) openSegment(number uint16) (*Host, error) {
	path := h.segmentPath(number)
	in, err := netns.Open(path)
	if err != nil {
		if in, err = netns.Create(path); err != nil {
			return nil, err
		}
		for _, key := range []string{"net/ipv6/conf/all/disable_ipv6", "net/ipv6/conf/default/disable_ipv6"} {
			_ = in.SetSysctl(key, "1") // nobody answers in there by IPv6; a kernel without it has none
		}
	}
	bypassIptables(in)
	in.Close()
	cfg := Config{Bridge: h.cfg.Bridge, MAC: h.cfg.MAC, MTU: h.MTU(), PolicyFlows: h.cfg.PolicyFlows, Namespace: path}
	s, err := Open(cfg, h.log.With("segment", number))
	if err != nil {
		return nil, err
	}
	s.segment, s.parent = number, h
	err = s.EnsureBridge()
	if err == nil && h.service.IsValid() {
		err = s.EnsureService([]netip.Addr{runtime.ServiceAddress()}, false)
	}
	if err != nil {
		s.Close()
		return nil, err
	}
	if err := h.AddFastSegment(number, s.Devices); err != nil { // others would flood to it by the kernel, and nothing would arrive
		s.Close()
		return nil, err
	}
	s.AnswerNames(netip.AddrPort{})
	if warnings, err := s.Expose(nil, nil); err != nil || len(warnings) > 0 {
		h.log.Info("the host may be pinged in a segment", "segment", number, "err", err, "warnings", warnings)
	}
	if err := h.AddPolicySegment(number, s.Firewall); err != nil {
		h.log.Warn("the policy is not enforced in a segment", "segment", number, "err", err)
	}
	return s, nil
}

// numberHere is what stands for the number in Config.Segments.
const numberHere = "*"

func (h *Host) segmentPath(number uint16) string {
	return strings.Replace(h.cfg.Segments, numberHere, strconv.Itoa(int(number)), 1)
}

// Within calls f on a thread that is in the host's or the segment's network namespace: sockets that it makes are in there.
func (h *Host) Within(f func() error) error { return h.ns.Do(f) }

// Namespace is a path to the host's or the segment's network namespace.
func (h *Host) Namespace() string { return h.cfg.Namespace }

// SegmentsLeft lists the segments that there are, open or left by an earlier daemon.
func (h *Host) SegmentsLeft() ([]uint16, error) {
	if h.cfg.Segments == "" {
		return nil, nil
	}
	dir, name := filepath.Split(h.cfg.Segments)
	list, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list segments: %w", err)
	}
	before, behind, _ := strings.Cut(name, numberHere)
	var out []uint16
	for _, entry := range list {
		text, ours := strings.CutPrefix(entry.Name(), before)
		text, whole := strings.CutSuffix(text, behind)
		if n, err := strconv.ParseUint(text, 10, 16); err == nil && ours && whole {
			out = append(out, uint16(n))
		}
	}
	slices.Sort(out)
	return out, nil
}

// RemoveSegment removes a segment with all interfaces in it, and their other ends. Its Host is closed by that.
func (h *Host) RemoveSegment(number uint16) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.removeSegment(number)
}

func (h *Host) removeSegment(number uint16) error {
	h.closeSegment(number)
	var errs []error
	if in, err := netns.Open(h.segmentPath(number)); err == nil { // it may be mounted elsewhere as well, and would live on
		links, err := netns.Retry(in.LinkList)
		errs = append(errs, err)
		for _, l := range links {
			if l.Attrs().Name == "lo" {
				continue
			}
			if err := in.LinkDel(l); err != nil && !netns.IsGone(err) {
				errs = append(errs, fmt.Errorf("remove %s: %w", l.Attrs().Name, err))
			}
		}
		in.Close()
	}
	if err := errors.Join(append(errs, netns.Unmount(h.segmentPath(number)))...); err != nil {
		return fmt.Errorf("remove segment %d: %w", number, err)
	}
	return nil
}

// resetSegments removes all of them.
func (h *Host) resetSegments() error {
	list, err := h.SegmentsLeft()
	errs := []error{err}
	for _, number := range list {
		errs = append(errs, h.removeSegment(number))
	}
	return errors.Join(errs...)
}
