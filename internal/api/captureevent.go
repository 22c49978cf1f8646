package api

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"math"
	"net/netip"
	"time"
)

// CaptureEvent is one step of a capture, from a host to the daemon that asked, or from there to its client. Readers ignore an event whose
// fields they do not know.
type CaptureEvent struct {
	Opened  *CapturedInterface    `json:",omitempty"` // precedes the interface's packets
	Closed  *int                  `json:",omitempty"` // an interface's index; its last packets may follow
	Started bool                  `json:",omitempty"` // the interfaces that existed at the start are open
	Names   map[netip.Addr]string `json:",omitempty"` // precedes the first packet with each address
	Packet  *CapturedPacket       `json:"-"`
	Dropped map[int]uint64        `json:",omitempty"` // packets lost since the last such event, by interface
	Warning string                `json:",omitempty"`
	End     bool                  `json:",omitempty"` // with Warning: the capture has failed
}

// CapturedInterface is a container's interface, or an exposed host's.
type CapturedInterface struct {
	Index   int    // counts from 0 in each stream
	ID      string // see Interface; "" for a host
	Segment uint16
	MAC     [6]byte
	Link    string // its name in the namespace
	Name    string // NAME@HOST; set by the daemon that asked
}

// CapturedPacket is an Ethernet frame.
type CapturedPacket struct {
	Interface int
	Time      time.Time
	Data      []byte
	Length    int    // of the whole frame
	Outbound  bool   // the interface sent it
	Comment   string // names both ends; set by the daemon that asked
}

// An event is encoded as its kind, the length of its body in four bytes, and the body. Numbers are big-endian.
const (
	eventJSON   = 'j'
	eventPacket = 'p' // interface (4), Unix nanoseconds (8), length (4), outbound (1), length of the comment (2), comment, data

	eventHeader  = 5
	packetHeader = 19
	maxEvent     = packetHeader + math.MaxUint16 + MaxSnaplen
)

var errCaptureEvent = errors.New("malformed event in a capture")

// WriteCaptureEvents encodes events in one write.
func WriteCaptureEvents(w io.Writer, events ...CaptureEvent) error {
	var b []byte
	for _, e := range events {
		start := len(b)
		if p := e.Packet; p != nil {
			b = p.append(append(b, eventPacket, 0, 0, 0, 0))
		} else {
			text, _ := json.Marshal(e) // plain data
			b = append(append(b, eventJSON, 0, 0, 0, 0), text...)
		}
		binary.BigEndian.PutUint32(b[start+1:], uint32(len(b)-start-eventHeader))
	}
	_, err := w.Write(b)
	return err
}

func (p *CapturedPacket) append(b []byte) []byte {
	b = binary.BigEndian.AppendUint32(b, uint32(p.Interface))
	b = binary.BigEndian.AppendUint64(b, uint64(p.Time.UnixNano()))
	b = append(binary.BigEndian.AppendUint32(b, uint32(p.Length)), 0)
	if p.Outbound {
		b[len(b)-1] = 1
	}
	comment := p.Comment[:min(len(p.Comment), math.MaxUint16)]
	return append(append(binary.BigEndian.AppendUint16(b, uint16(len(comment))), comment...), p.Data...)
}

// ReadCaptureEvent decodes the next event. It returns io.EOF if r ends between events.
func ReadCaptureEvent(r io.Reader) (e CaptureEvent, err error) {
	var header [eventHeader]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return e, err
	}
	size := binary.BigEndian.Uint32(header[1:])
	if size > maxEvent {
		return e, errCaptureEvent
	}
	body := make([]byte, size)
	if _, err := io.ReadFull(r, body); errors.Is(err, io.EOF) {
		return e, io.ErrUnexpectedEOF
	} else if err != nil {
		return e, err
	}
	switch header[0] {
	case eventPacket:
		e.Packet, err = parsePacket(body)
	case eventJSON:
		if json.Unmarshal(body, &e) != nil {
			return CaptureEvent{}, errCaptureEvent
		}
	}
	return e, err
}

func parsePacket(b []byte) (*CapturedPacket, error) {
	if len(b) < packetHeader {
		return nil, errCaptureEvent
	}
	data, length := packetHeader+int(binary.BigEndian.Uint16(b[17:])), int(binary.BigEndian.Uint32(b[12:]))
	if data > len(b) || len(b)-data > min(length, MaxSnaplen) {
		return nil, errCaptureEvent
	}
	return &CapturedPacket{
		Interface: int(binary.BigEndian.Uint32(b)), Time: time.Unix(0, int64(binary.BigEndian.Uint64(b[4:]))),
		Length: length, Outbound: b[16] != 0, Comment: string(b[packetHeader:data]), Data: b[data:],
	}, nil
}
