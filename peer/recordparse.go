package peer

import (
	"fmt"
	"math"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/internal/util/spelling"
	"weave.example/weave/peer/wire"
)

// parseRecord parses and validates a marshalled Record of at most maxRecordBytes.
func parseRecord(raw []byte) (Record, error) {
	var m wire.Record
	if err := proto.Unmarshal(raw, &m); err != nil {
		return Record{}, fmt.Errorf("%w: %w", ErrBadRecord, err)
	}
	name, ok := nameFromBytes(m.GetName())
	switch {
	case len(m.GetAddresses()) > maxAddresses || len(m.GetLinks()) > maxLinks:
		return Record{}, fmt.Errorf("%w: too many addresses or links", ErrBadRecord)
	case len(m.GetSecrets()) > MaxSecrets:
		return Record{}, fmt.Errorf("%w: too many passwords", ErrBadRecord)
	case !ok:
		return Record{}, fmt.Errorf("%w: name", ErrBadRecord)
	case len(m.GetKey()) != KeyLen:
		return Record{}, fmt.Errorf("%w: key", ErrBadRecord)
	case m.GetPort() > math.MaxUint16 || len(m.GetNickname()) > maxNickname:
		return Record{}, fmt.Errorf("%w: port or nickname", ErrBadRecord)
	case slices.ContainsFunc(m.GetAddresses(), badAddress):
		return Record{}, fmt.Errorf("%w: address", ErrBadRecord)
	}
	links, err := linksFromWire(m.GetLinks())
	if err != nil {
		return Record{}, err
	}
	r := Record{
		Name:         name,
		Nickname:     spelling.Printable(m.GetNickname(), maxNickname, spelling.ControlsMarked),
		Key:          PublicKey(m.GetKey()),
		Incarnation:  m.GetUid(),
		Version:      m.GetVersion(),
		Addresses:    m.GetAddresses(),
		Links:        links,
		Capabilities: Capability(m.GetCapabilities()),
		Port:         uint16(m.GetPort()),
		MTU:          uint16(min(m.GetMtu(), math.MaxUint16)),
		Tenure:       Tenure{Settled: m.GetSettled(), Started: m.GetStarted(), Rival: m.GetRival()},
		Ephemeral:    time.Duration(m.GetEphemeral()) * time.Second,
	}
	if len(m.GetTunnelKey()) == len(r.TunnelKey) { // an unusable key disables the kernel path but does not reject the peer
		r.TunnelKey = TunnelKey(m.GetTunnelKey())
	}
	for _, id := range m.GetSecrets() {
		r.Secrets = append(r.Secrets, SecretID(id))
	}
	return r, nil
}

// linksFromWire validates and packs the links of a record.
func linksFromWire(all []*wire.Link) (Links, error) {
	links := make([]Link, 0, len(all))
	for _, l := range all {
		name, ok := nameFromBytes(l.GetPeer())
		if !ok || badAddress(l.GetAddress()) || badAddress(l.GetObserved()) {
			return Links{}, fmt.Errorf("%w: link", ErrBadRecord)
		}
		links = append(links, Link{
			Peer:        name,
			Outbound:    l.GetOutbound(),
			Established: l.GetEstablished(),
			RTT:         time.Duration(l.GetRttMicros()) * time.Microsecond,
			Address:     l.GetAddress(),
			Observed:    l.GetObserved(),
			Stream:      l.GetStream(),
			Trusted:     l.GetTrusted(),
		})
	}
	return MakeLinks(links...), nil
}
