package migrate

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/gob"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/node/config"
	"weave.example/weave/internal/node/wiring/ports"
	"weave.example/weave/internal/store"
)

// savedState is what the router keeps in a Bolt file: one value in gob for each key of the bucket "top".
type savedState struct {
	name    savedName
	targets []string
	ring    struct {
		Start, End savedAddr
		Entries    []struct {
			Token   savedAddr
			Peer    savedName
			Version uint32
		}
	}
	owned map[string]struct { // by owner ID
		Cidrs []struct {
			Addr      savedAddr
			PrefixLen int
		}
	}
}

type (
	savedName uint64 // a peer name, in the lower six bytes
	savedAddr uint32
)

func (n savedName) String() string {
	return net.HardwareAddr(binary.BigEndian.AppendUint64(nil, uint64(n))[2:]).String()
}

func (a savedAddr) addr() netip.Addr {
	return netip.AddrFrom4([4]byte(binary.BigEndian.AppendUint32(nil, uint32(a))))
}

// read reads the file without changing it.
func (s *savedState) read(path string) error {
	db, err := bbolt.Open(path, 0, &bbolt.Options{ReadOnly: true, Timeout: askTimeout})
	if err != nil {
		return err
	}
	defer db.Close()
	return db.View(func(tx *bbolt.Tx) error {
		top := tx.Bucket([]byte("top"))
		if top == nil || !bytes.HasPrefix(top.Get([]byte("version")), []byte{1}) {
			return errors.New("unknown format")
		}
		for key, into := range map[string]any{"peername": &s.name, "directPeers": &s.targets, "ring": &s.ring, "ownedAddresses": &s.owned} {
			if value := top.Get([]byte(key)); value != nil {
				if err := gob.NewDecoder(bytes.NewReader(value)).Decode(into); err != nil {
					return fmt.Errorf("%s: %w", key, err)
				}
			}
		}
		return nil
	})
}

// readSnapshot returns what a router with this file and these options would report after its start.
func readSnapshot(path string, o options) (s snapshot, err error) {
	var saved savedState
	if err := store.Guard(func() error { return saved.read(path) }); errors.Is(err, bolterrors.ErrTimeout) {
		return s, errors.New("the container weave runs, but Weave Net does not answer: run 'docker kill weave', and repeat this command")
	} else if err != nil {
		return s, fmt.Errorf("cannot read the state of Weave Net, which cannot run (%v): restore %s.\n"+
			"To start anew instead, run 'docker rm -f weave', 'weave migrate --finish' and 'weave launch'", err, path)
	}
	port, _ := strconv.Atoi(o.get("port"))
	r := &s.Router
	s.Saved, r.Name, r.NickName, r.Port = true, saved.name.String(), o.get("nickname"), cmp.Or(port, config.DefaultPort)
	r.Targets, r.Encryption = saved.targets, o.get("password") != ""
	if saved.name == 0 { // only the allocator saves it, and depends on it
		r.Name = cmp.Or(o.get("name"), ports.NewMAC().String())
	}
	if o.get("no-dns") != "true" {
		s.DNS = &api.DNS{Domain: cmp.Or(o.get("dns-domain"), "weave.local."), Address: o.get("dns-listen-address")}
	}
	if o.get("ipalloc-range") == "" {
		return s, nil
	}
	within, err := netip.ParsePrefix(o.get("ipalloc-range"))
	if err != nil {
		return s, fmt.Errorf("read Weave Net's --ipalloc-range: %w", err)
	}
	s.IPAM = &ringReport{Range: within}
	ring := saved.ring
	for i, e := range ring.Entries {
		end := ring.End + ring.Entries[0].Token - ring.Start // the last entry wraps around
		if i+1 < len(ring.Entries) {
			end = ring.Entries[i+1].Token
		}
		s.IPAM.Entries = append(s.IPAM.Entries, api.IPAMEntry{Token: e.Token.addr().String(), Size: uint32(end - e.Token), Peer: e.Peer.String(), Version: e.Version})
	}
	for _, owner := range slices.Sorted(maps.Keys(saved.owned)) {
		for _, c := range saved.owned[owner].Cidrs {
			s.Allocations = append(s.Allocations, allocation{owner, netip.PrefixFrom(c.Addr.addr(), c.PrefixLen)})
		}
	}
	return s, nil
}
