package nft

import (
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/google/nftables/userdata"
	mnl "github.com/mdlayher/netlink"
	"golang.org/x/sys/unix"
)

// SweepInterval is how long an expired element may still take room in its set.
const SweepInterval = 5 * time.Second

// Set describes a set, or with NFT_SET_MAP in Flags a verdict map.
type Set struct {
	Name    string
	KeyType uint32 // only the nft command reads it, to print the elements
	KeyLen  uint32
	Flags   uint32
	Timeout time.Duration // default lifetime of elements; 0: unlimited
	Size    uint32        // maximum number of elements; 0: unlimited
}

// Data types of keys, from include/datatype.h of nftables.
const TypeIPv4, TypeIPv6, TypeEther, TypeProto, TypePort, TypeMark, TypeIfName = 7, 8, 9, 12, 13, 19, 41

// Concat returns the type of a key that is made of several parts.
func Concat(types ...uint32) (out uint32) {
	for _, t := range types {
		out = out<<nftables.SetConcatTypeBits | t
	}
	return out
}

// Element is an element of a set or map.
type Element struct {
	Key   []byte
	End   bool   // Key ends an interval and is not part of it
	Chain string // in a map: where the packet jumps

	Timeout, Expires time.Duration // its lifetime and the rest of that; 0: the set's default
}

const elementsBytes = 60 << 10 // limit for the elements in one message: an attribute holds less than 64 KiB

// AddSet creates a set unless it exists.
func (b *Batch) AddSet(s Set) {
	b.add(unix.NFT_MSG_NEWSET, mnl.Create, func(a *attrs) {
		a.text(unix.NFTA_SET_NAME, s.Name)
		a.u32(unix.NFTA_SET_FLAGS, s.Flags)
		a.u32(unix.NFTA_SET_KEY_TYPE, s.KeyType)
		a.u32(unix.NFTA_SET_KEY_LEN, s.KeyLen)
		a.u32(unix.NFTA_SET_ID, uint32(len(b.messages)+1))
		if s.Flags&unix.NFT_SET_MAP != 0 {
			a.u32(unix.NFTA_SET_DATA_TYPE, unix.NFT_DATA_VERDICT)
		}
		if s.KeyType == TypeIfName { // nft would print the names backwards, as empty strings
			const hostOrder = 1 // BYTEORDER_HOST_ENDIAN
			a.bytes(unix.NFTA_SET_USERDATA, userdata.Append(nil, userdata.NFTNL_UDATA_SET_KEYBYTEORDER, Native32(hostOrder)))
		}
		if s.Size > 0 {
			a.nest(unix.NFTA_SET_DESC, func() { a.u32(unix.NFTA_SET_DESC_SIZE, s.Size) })
		}
		if s.Timeout > 0 {
			a.u64(unix.NFTA_SET_TIMEOUT, uint64(s.Timeout.Milliseconds()))
		}
		if s.Flags&unix.NFT_SET_TIMEOUT != 0 {
			a.u32(unix.NFTA_SET_GC_INTERVAL, uint32(SweepInterval.Milliseconds()))
		}
	})
}

// DelSet deletes a set that no rule refers to.
func (b *Batch) DelSet(name string) { b.addNamed(unix.NFT_MSG_DELSET, 0, unix.NFTA_SET_NAME, name) }

// AddElements adds any number of elements to a set.
func (b *Batch) AddElements(set string, list ...Element) {
	b.elements(unix.NFT_MSG_NEWSETELEM, set, list)
}

// DelElements deletes elements, which must exist.
func (b *Batch) DelElements(set string, list ...Element) {
	b.elements(unix.NFT_MSG_DELSETELEM, set, list)
}

func (b *Batch) elements(kind int, set string, list []Element) {
	for len(list) > 0 {
		b.add(kind, mnl.Create, func(a *attrs) {
			a.text(unix.NFTA_SET_ELEM_LIST_SET, set)
			a.nest(unix.NFTA_SET_ELEM_LIST_ELEMENTS, func() {
				for ; len(list) > 0 && len(a.b) < elementsBytes; list = list[1:] {
					a.nest(unix.NFTA_LIST_ELEM, func() { a.element(list[0]) })
				}
			})
		})
	}
}

func (a *attrs) element(e Element) {
	a.value(unix.NFTA_SET_ELEM_KEY, e.Key)
	if e.End {
		a.u32(unix.NFTA_SET_ELEM_FLAGS, unix.NFT_SET_ELEM_INTERVAL_END)
	}
	if e.Timeout > 0 {
		a.u64(unix.NFTA_SET_ELEM_TIMEOUT, uint64(e.Timeout.Milliseconds()))
		a.u64(unix.NFTA_SET_ELEM_EXPIRATION, uint64(e.Expires.Milliseconds()))
	}
	if e.Chain != "" {
		a.verdict(unix.NFTA_SET_ELEM_DATA, &expr.Verdict{Kind: expr.VerdictJump, Chain: e.Chain})
	}
}
