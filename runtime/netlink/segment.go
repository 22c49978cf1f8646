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

	"weave.example/weave/internal/util/failure"
	"weave.example/weave/runtime"
	"weave.example/weave/runtime/netlink/netns"
)

// A segment is a Host of its own: a network namespace with only a bridge, the TAP to other hosts, and the ports of containers. The kernel
// therefore isolates segments from each other and from the host without any rules. A container in a segment can neither reach the host's
// addresses nor use the host as a router, unless the host has joined the segment by a runtime.HostLink, which has rules.
//
//	containers        segment 7                      host
//
//	ethwe7 ═══ vethwepl… ── bridge weave ── TAP · · · · · · · · · · user space
//	eth0 ═════ vethwes…  ──┘
//
// The name server also listens in the namespace, see Within. A mount keeps the namespace alive after the daemon exits, see Config.Segments.
// Policy and MTU follow the host's, and ports are guarded as on the default network.

// CloseSegment closes the descriptors of a segment. Its interfaces stay.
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
		failure.Drop(s.log)
	}
}

// bypassIptables stops bridged frames in a namespace from passing iptables. With br_netfilter that is on in every new namespace
// (net/bridge/br_netfilter_hooks.c), but a segment's rules for bridged frames are all in the family bridge.
func bypassIptables(s *netns.NS) {
	for _, family := range []string{"iptables", "ip6tables", "arptables"} {
		_ = s.SetSysctl("net/bridge/bridge-nf-call-"+family, "0") // exists since Linux 5.3, with br_netfilter
	}
}

// OpenSegment creates a segment with its bridge, or adopts that of an earlier daemon. CloseSegment leaves it in the kernel, and
// RemoveSegment removes it.
func (h *Host) OpenSegment(number uint16) (*Host, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.cfg.Segments == "" || number == 0 || h.segment != 0 {
		return nil, fmt.Errorf("open segment %d: no mount point for its namespace", number)
	}
	s, err := h.openSegment(number)
	if err != nil {
		return nil, fmt.Errorf("open segment %d: %w", number, err)
	}
	s.CountTraffic(h.observation.wanted)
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
			_ = in.SetSysctl(key, "1") // nothing in a segment's namespace uses IPv6; the sysctl may be missing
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
	if err := h.AddFastSegment(number, s.Devices); err != nil { // fatal: peers would flood over VXLAN, and nothing would arrive
		s.Close()
		return nil, err
	}
	s.AnswerNames(netip.AddrPort{})
	if warnings, err := s.Expose(nil, nil); err != nil || len(warnings) > 0 {
		h.log.Info("cannot write the host's rules in a segment", "segment", number, "err", err, "warnings", warnings)
	}
	if err := h.AddPolicySegment(number, s.Firewall); err != nil {
		h.log.Warn("cannot write the policy in a segment", "segment", number, "err", err)
	}
	return s, nil
}

// numberHere is the placeholder for the number in Config.Segments.
const numberHere = "*"

func (h *Host) segmentPath(number uint16) string {
	return strings.Replace(h.cfg.Segments, numberHere, strconv.Itoa(int(number)), 1)
}

// PassPort moves a port from a segment to another. The port is down and on no bridge until Attach. Its other end stays in the container.
func (h *Host) PassPort(port string, to uint16) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.parent == nil {
		return fmt.Errorf("move %s: it is on the default network", port)
	}
	other, err := netns.Open(h.parent.segmentPath(to))
	if err != nil {
		return fmt.Errorf("open segment %d: %w", to, err)
	}
	defer other.Close()
	if err := h.parent.GiveWholePolicy(to); err != nil { // the segment is closed then
		h.log.Warn("cannot write the policy in a segment", "segment", to, "err", err)
	}
	link, err := h.ns.LinkByName(port)
	if err == nil {
		err = h.ns.LinkSetNsFd(link, other.FD())
	}
	if err != nil {
		return fmt.Errorf("move %s to segment %d: %w", port, to, err)
	}
	h.GuardDetached(runtime.Target{Port: port}, nil)
	return nil
}

// Within calls f on a thread in the Host's network namespace, so that the sockets that f creates belong there.
func (h *Host) Within(f func() error) error { return h.ns.Do(f) }

// Namespace returns the path of the Host's network namespace.
func (h *Host) Namespace() string { return h.cfg.Namespace }

// SegmentsLeft returns the numbers of all existing segments, whether open or left by an earlier daemon.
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

// RemoveSegment closes a segment and removes it, with all of its interfaces and their peers.
func (h *Host) RemoveSegment(number uint16) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.removeSegment(number)
}

func (h *Host) removeSegment(number uint16) error {
	h.closeSegment(number)
	var errs []error
	if in, err := netns.Open(h.segmentPath(number)); err == nil { // another mount of the namespace would keep the interfaces alive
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

// resetSegments removes all segments.
func (h *Host) resetSegments() error {
	list, err := h.SegmentsLeft()
	errs := []error{err}
	for _, number := range list {
		errs = append(errs, h.removeSegment(number))
	}
	return errors.Join(errs...)
}
