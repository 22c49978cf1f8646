package weavenet

import (
	"bytes"
	"encoding/binary"
	"encoding/gob"
	"net"
	"net/netip"
	"os"
	"path/filepath"

	"go.etcd.io/bbolt"
)

// saved is the state that survives a restart. The file has the original's format, and so lacks nicknames.
type saved struct {
	db    *bbolt.DB
	Self  member
	Ring  []part
	Owned map[string][]netip.Prefix // by owner
}

// A file has the values of the state file.
type file struct {
	name    uint64
	targets []string
	ring    struct {
		Start, End uint32
		Entries    []fileEntry
	}
	owned map[string]fileOwner
}

type fileEntry struct {
	Token, Version uint32
	Peer           uint64
}

type fileOwner struct {
	IsContainer bool
	Cidrs       []fileCIDR
}

type fileCIDR struct {
	Addr      uint32
	PrefixLen int
}

func (f *file) values() map[string]any {
	return map[string]any{"peername": &f.name, "directPeers": &f.targets, "ring": &f.ring, "ownedAddresses": &f.owned}
}

func nameNumber(name string) uint64 {
	return binary.BigEndian.Uint64(append([]byte{0, 0}, parseName(name)...))
}

func numberName(n uint64) string {
	return net.HardwareAddr(binary.BigEndian.AppendUint64(nil, n)[2:]).String()
}

// load opens the state file, and reads it.
func (d *daemon) load() {
	check(os.MkdirAll(filepath.Dir(d.dbPrefix+"data.db"), 0o755))
	d.db, d.Owned = must(bbolt.Open(d.dbPrefix+"data.db", 0o600, &bbolt.Options{NoSync: true})), map[string][]netip.Prefix{}
	var f file
	check(d.db.View(func(tx *bbolt.Tx) error {
		if top := tx.Bucket([]byte("top")); top != nil {
			for key, value := range f.values() {
				check(gob.NewDecoder(bytes.NewReader(top.Get([]byte(key)))).Decode(value))
			}
			d.Self.Name = numberName(f.name)
		}
		return nil
	}))
	for _, e := range f.ring.Entries {
		d.Ring = append(d.Ring, part{e.Token, member{Name: numberName(e.Peer)}})
	}
	for owner, o := range f.owned {
		for _, c := range o.Cidrs {
			d.Owned[owner] = append(d.Owned[owner], netip.PrefixFrom(address(c.Addr), c.PrefixLen))
		}
	}
}

// become takes a peer name, and discards the state of another.
func (d *daemon) become(name string) {
	if d.Self.Name != name {
		d.Ring = nil
		clear(d.Owned)
	}
	d.Self = member{name, d.nickname}
	d.save()
}

// save writes the state. The caller holds d.mu.
func (d *daemon) save() {
	f := file{name: nameNumber(d.Self.Name), targets: d.targets, owned: map[string]fileOwner{}}
	f.ring.Start, f.ring.End = number(d.universe.Addr()), d.end(len(d.Ring))
	for _, p := range d.Ring {
		f.ring.Entries = append(f.ring.Entries, fileEntry{p.Token, 1, nameNumber(p.Name)})
	}
	for owner, list := range d.Owned {
		for _, p := range list {
			f.owned[owner] = fileOwner{len(owner) == 64, append(f.owned[owner].Cidrs, fileCIDR{number(p.Addr()), p.Bits()})}
		}
	}
	check(d.db.Update(func(tx *bbolt.Tx) error {
		top := must(tx.CreateBucketIfNotExists([]byte("top")))
		for key, value := range f.values() {
			var b bytes.Buffer
			check(gob.NewEncoder(&b).Encode(value))
			check(top.Put([]byte(key), b.Bytes()))
		}
		return top.Put([]byte("version"), []byte{1, 0})
	}))
}
