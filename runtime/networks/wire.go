package networks

import (
	"fmt"

	"google.golang.org/protobuf/proto"

	"weave.example/weave/peer/gossip"
)

func writeEntry(e entry) []byte {
	w := &WireEntry{Version: e.Version, Removed: e.Removed, Id: e.Key.id, Containers: uint32(e.Value.containers)}
	if !e.Key.use {
		w.Network = &WireNetwork{}
	}
	if !e.Removed && !e.Key.use {
		if err := proto.Unmarshal([]byte(e.Value.data), w.Network); err != nil {
			panic(fmt.Sprintf("networks: own record cannot be read: %v", err))
		}
	}
	return gossip.MarshalProto(w)
}

// readEntry decodes and validates a log entry from another peer.
func readEntry(data []byte) (entry, error) {
	var w WireEntry
	err := proto.Unmarshal(data, &w)
	e := entry{Key: key{w.Id, w.Network == nil}, Value: &item{containers: int(w.Containers)}, Version: w.Version, Removed: w.Removed}
	if err == nil && !e.Key.use && !w.Removed {
		e.Value.record, err = w.Network.record()
	}
	if err == nil && (!idText.MatchString(w.Id) || e.Value.record != nil && e.Value.ID != w.Id || e.Key.use && w.Containers == 0 != w.Removed) {
		err = fmt.Errorf("%w: entry of network %.64q", gossip.ErrMessage, w.Id)
	}
	return e, err
}
