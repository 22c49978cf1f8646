package peer

import (
	"bytes"
	"crypto/ed25519"

	"weave.example/weave/peer/wire"
)

// RecordCache caches parsed and verified records, so that the many Meshes of a simulation share one copy of each and check each signature
// once. It is not safe for concurrent use. A nil *RecordCache caches nothing.
type RecordCache struct {
	young, old map[[ed25519.SignatureSize]byte]*Signed
	limit      int
}

// NewRecordCache returns a cache that holds between limit and 2·limit records.
func NewRecordCache(limit int) *RecordCache {
	return &RecordCache{limit: limit, young: make(map[[ed25519.SignatureSize]byte]*Signed)}
}

// parse is like parseSigned but returns the cached record for identical bytes. That record may already be verified.
func (o *RecordCache) parse(w *wire.SignedRecord) (*Signed, error) {
	if o == nil || len(w.GetSignature()) != ed25519.SignatureSize {
		s, err := parseSigned(w)
		return &s, err
	}
	key := [ed25519.SignatureSize]byte(w.GetSignature())
	s := o.young[key]
	if s == nil {
		s = o.old[key]
	}
	if s != nil && bytes.Equal(s.bytes, w.GetRecord()) {
		o.keep(key, s)
		return s, nil
	}
	parsed, err := parseSigned(w)
	if err != nil {
		return &parsed, err
	}
	o.keep(key, &parsed)
	return &parsed, nil
}

func (o *RecordCache) keep(key [ed25519.SignatureSize]byte, s *Signed) {
	if o.young[key] == s {
		return
	}
	if len(o.young) >= o.limit {
		o.old, o.young = o.young, make(map[[ed25519.SignatureSize]byte]*Signed, o.limit)
	}
	o.young[key] = s
}
