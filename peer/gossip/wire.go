package gossip

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer"
)

// ErrMessage is returned for bytes that are not a valid message.
var ErrMessage = errors.New("malformed message")

// MarshalProto encodes a message of this peer. It panics on failure, because the content has already been validated.
func MarshalProto(m proto.Message) []byte {
	out, err := proto.MarshalOptions{Deterministic: true}.Marshal(m)
	if err != nil {
		panic(fmt.Sprintf("gossip: own message cannot be marshalled: %v", err))
	}
	return out
}

// Marshal encodes a message, using entry to encode each entry.
func Marshal[K comparable, V any](m Message[K, V], entry func(Entry[K, V]) []byte) []byte {
	w := &WireMessage{}
	if !m.Gone.IsZero() {
		w.Gone = m.Gone[:]
	}
	if d := m.Delta; d != nil {
		w.Delta = &WireDelta{Incarnation: d.Incarnation, Since: d.Since, Version: d.Version, Head: d.Head, Floor: d.Floor}
		for _, e := range d.Entries {
			w.Delta.Entries = append(w.Delta.Entries, entry(e))
		}
	}
	if a := m.Ask; a != nil {
		w.Ask = &WireAsk{Incarnation: a.Incarnation, Since: a.Since, Listing: a.Listing}
	}
	if d := m.Digest; d != nil {
		w.Digest = &WireDigest{Sum: d.Sum, Answer: d.Answer}
		for _, h := range d.Held {
			w.Digest.Held = append(w.Digest.Held, writeHeld(h))
		}
	}
	if r := m.Receipt; r != nil {
		w.Receipt = &WireReceipt{Sender: writeHeld(r.Sender), Receiver: writeHeld(r.Receiver), Answer: r.Answer}
	}
	return MarshalProto(w)
}

// Unmarshal decodes a message, using entry to decode each entry.
func Unmarshal[K comparable, V any](data []byte, entry func([]byte) (Entry[K, V], error)) (*Message[K, V], error) {
	var w WireMessage
	if err := proto.Unmarshal(data, &w); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrMessage, err)
	}
	m := &Message[K, V]{}
	if len(w.Gone) > 0 {
		var err error
		if m.Gone, err = ReadName(w.Gone); err != nil {
			return nil, err
		}
	}
	if d := w.Delta; d != nil {
		m.Delta = &Delta[K, V]{Incarnation: d.Incarnation, Since: d.Since, Version: d.Version, Head: d.Head, Floor: d.Floor}
		for _, b := range d.Entries {
			e, err := entry(b)
			if err != nil {
				return nil, err
			}
			m.Delta.Entries = append(m.Delta.Entries, e)
		}
	}
	if a := w.Ask; a != nil {
		m.Ask = &Ask{Incarnation: a.Incarnation, Since: a.Since, Listing: a.Listing}
	}
	if d := w.Digest; d != nil {
		m.Digest = &Digest{Sum: d.Sum, Answer: d.Answer}
		for _, h := range d.Held {
			held, err := readHeld(h)
			if err != nil {
				return nil, err
			}
			m.Digest.Held = append(m.Digest.Held, held)
		}
	}
	if r := w.Receipt; r != nil {
		sender, err := readHeld(r.Sender)
		if err != nil {
			return nil, err
		}
		receiver, err := readHeld(r.Receiver)
		if err != nil {
			return nil, err
		}
		m.Receipt = &Receipt{Sender: sender, Receiver: receiver, Answer: r.Answer}
	}
	return m, nil
}

func writeHeld(h Held) *WireHeld {
	return &WireHeld{Origin: h.Origin[:], Incarnation: h.Incarnation, Version: h.Version}
}

func readHeld(w *WireHeld) (Held, error) {
	n, err := ReadName(w.GetOrigin())
	return Held{Origin: n, Incarnation: w.GetIncarnation(), Version: w.GetVersion()}, err
}

// ReadName decodes the name of a peer.
func ReadName(b []byte) (peer.Name, error) {
	if len(b) != peer.NameLen || peer.Name(b).IsZero() {
		return peer.Name{}, fmt.Errorf("%w: a name of %d bytes", ErrMessage, len(b))
	}
	return peer.Name(b), nil
}
