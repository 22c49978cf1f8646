package netlink

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"weave.example/weave/runtime"
)

// TakesLong reports whether a namespace accepts IPv4 TCP packets above 64 KB. If so, it lets the port pass frames of up to size bytes
// unsegmented. Linux accepts such packets since 6.3, which added gso_ipv4_max_size (ip-link(8)). Programs that read raw packets may not, so
// TakesLong reports false if the namespace has a packet socket or the interface has an XDP program.
//
// forwarded counts the IPv4 packets that the namespace has forwarded. The kernel must segment those, which costs more than long frames
// save.
func (h *Host) TakesLong(t runtime.Target, size int) (takes bool, forwarded uint64, err error) {
	outer, err := h.ns.LinkByName(t.HostPort())
	if err != nil {
		return false, 0, fmt.Errorf("look for the interface of %s: %w", t, err)
	}
	limit := outer.Attrs().GSOIPv4MaxSize
	if limit == 0 {
		return false, 0, nil
	}
	inside, err := h.enter(t)
	if err != nil {
		return false, 0, err
	}
	defer inside.Close()
	inner, err := inside.LinkByName(inside.inner)
	if h.segment != 0 { // an engine may have renamed the interface
		inner, err = inside.LinkByIndex(outer.Attrs().ParentIndex)
	}
	if err != nil {
		return false, 0, fmt.Errorf("look for %s in %s: %w", inside.inner, t, err)
	}
	if xdp := inner.Attrs().Xdp; xdp != nil && xdp.Attached {
		return false, 0, nil
	}
	if listened, err := inside.hasPacketSockets(); err != nil || listened {
		return false, 0, err
	}
	if forwarded, err = inside.forwarded(); err != nil {
		return false, 0, err
	}
	if int(limit) < size {
		err = h.ns.LinkSetGSOIPv4MaxSize(outer, size)
	}
	return err == nil, forwarded, err
}

// hasPacketSockets reports whether the namespace has a packet socket.
func (s *namespace) hasPacketSockets() (bool, error) {
	list, err := s.readNet("packet") // a header line, and one line for each socket
	return bytes.Count(list, []byte("\n")) > 1, err
}

// forwarded returns the number of IPv4 packets that the namespace has forwarded (ipForwDatagrams in RFC 1213).
func (s *namespace) forwarded() (uint64, error) {
	text, err := s.readNet("snmp") // a header line and a line of values for each protocol
	if err != nil {
		return 0, err
	}
	var titles []string
	for line := range strings.Lines(string(text)) {
		fields := strings.Fields(line)
		switch i := slices.Index(titles, "ForwDatagrams"); {
		case len(fields) == 0 || fields[0] != "Ip:":
		case titles == nil:
			titles = fields
		case i > 0 && i < len(fields):
			return strconv.ParseUint(fields[i], 10, 64)
		}
	}
	return 0, errors.New("/proc/net/snmp has no ForwDatagrams")
}

// readNet reads a file of /proc/net in the namespace.
func (s *namespace) readNet(name string) (text []byte, err error) {
	err = s.Do(func() (err error) {
		text, err = os.ReadFile("/proc/thread-self/net/" + name)
		return err
	})
	return text, err
}
