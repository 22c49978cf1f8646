package wire

import "encoding/binary"

// NetworkLen is the size of a NETWORK header in bytes.
const NetworkLen = 4

// SourceIn returns the source for the plaintexts of a peer in a network. peer must be below 1<<16. Network 0 needs no NETWORK header.
func SourceIn(peer uint32, network uint16) uint32 { return peer | uint32(network)<<16 }

// SplitSource is the inverse of SourceIn.
func SplitSource(source uint32) (peer uint32, network uint16) {
	return source & 0xffff, uint16(source >> 16)
}

// AppendNetwork appends the NETWORK header of a network. It appends nothing for network 0.
func AppendNetwork(dst []byte, network uint16) []byte {
	if network == 0 {
		return dst
	}
	return binary.BigEndian.AppendUint16(append(dst, byte(KindNetwork), 0), network)
}

// CutNetwork splits a plaintext, or the records of a FLOOD, into its network and the rest. ok is false for a NETWORK header that names
// network 0 or has nothing after it.
func CutNetwork(plaintext []byte) (network uint16, rest []byte, ok bool) {
	if len(plaintext) == 0 || Kind(plaintext[0]) != KindNetwork {
		return 0, plaintext, true
	}
	if len(plaintext) <= NetworkLen {
		return 0, nil, false
	}
	network = binary.BigEndian.Uint16(plaintext[2:])
	return network, plaintext[NetworkLen:], network != 0
}

// addNetwork handles a plaintext that starts with a NETWORK header.
func (j *Joiner) addNetwork(source uint32, plaintext []byte) (Kind, Fault) {
	network, rest, ok := CutNetwork(plaintext)
	if !ok {
		return KindNetwork, FaultShort
	}
	if source = SourceIn(source, network); source>>16 != uint32(network) {
		return KindNetwork, FaultKind // the source is already in another network
	}
	switch Kind(rest[0]) {
	case KindFrame:
		return KindNetwork, j.addFrames(source, rest)
	case KindSegment:
		return KindNetwork, j.addSegment(source, rest)
	case KindFragment:
		return KindNetwork, j.addFragment(source, rest)
	}
	return KindNetwork, FaultKind
}

// skipped returns the size of the NETWORK header before the run's segments, or 0 if they have none or source is not their peer.
func (r *run) skipped(source uint32) int {
	if peer, network := SplitSource(r.source); network == 0 || peer != source || r.size() < NetworkLen {
		return 0
	}
	return NetworkLen
}

// within reports whether a plaintext that starts with a NETWORK header belongs to the run's network.
func (r *run) within(plaintext []byte) bool {
	network, _, ok := CutNetwork(plaintext)
	return ok && uint32(network) == r.source>>16
}
