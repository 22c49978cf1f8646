package wire

import "encoding/binary"

// Sizes in bytes of a peer's name, of the RELAY header and of the FLOOD header.
const (
	NameLen  = 6
	RelayLen = 2 + 2*NameLen
	FloodLen = 2 + NameLen + 4
)

// Relay is the header of a RELAY, which carries a message between two peers through a third. The third peer encrypts it again for the next
// hop but cannot decrypt it.
type Relay struct {
	Hops     uint8 // how many more peers may forward it
	Dst, Src [NameLen]byte
}

// Put writes the header into the first RelayLen bytes of b.
func (r *Relay) Put(b []byte) {
	_ = b[RelayLen-1]
	b[0], b[1] = byte(KindRelay), r.Hops
	copy(b[2:], r.Dst[:])
	copy(b[2+NameLen:], r.Src[:])
}

// ParseRelay parses a plaintext of KindRelay. message is a slice of plaintext.
func ParseRelay(plaintext []byte) (r Relay, message []byte, ok bool) {
	if len(plaintext) < RelayLen || Kind(plaintext[0]) != KindRelay {
		return r, nil, false
	}
	r.Hops = plaintext[1]
	copy(r.Dst[:], plaintext[2:])
	copy(r.Src[:], plaintext[2+NameLen:])
	return r, plaintext[RelayLen:], true
}

// Flood is the header of a FLOOD, which carries broadcast frames. Each peer accepts it once and forwards it to its other neighbours.
type Flood struct {
	Hops   uint8 // how many more peers may forward it
	Source [NameLen]byte
	Seq    uint32 // counts the source's floods, to detect duplicates
}

// Put writes the header into the first FloodLen bytes of b.
func (f *Flood) Put(b []byte) {
	_ = b[FloodLen-1]
	b[0], b[1] = byte(KindFlood), f.Hops
	copy(b[2:], f.Source[:])
	binary.BigEndian.PutUint32(b[2+NameLen:], f.Seq)
}

// ParseFlood parses a plaintext of KindFlood. records is itself a plaintext, with only FRAMEs of one network.
func ParseFlood(plaintext []byte) (f Flood, records []byte, ok bool) {
	if len(plaintext) <= FloodLen || Kind(plaintext[0]) != KindFlood {
		return f, nil, false
	}
	if _, frames, ok := CutNetwork(plaintext[FloodLen:]); !ok || Kind(frames[0]) != KindFrame {
		return f, nil, false
	}
	f.Hops = plaintext[1]
	copy(f.Source[:], plaintext[2:])
	f.Seq = binary.BigEndian.Uint32(plaintext[2+NameLen:])
	return f, plaintext[FloodLen:], true
}
