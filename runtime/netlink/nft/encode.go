package nft

import (
	"encoding/binary"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// attrs encodes netlink attributes in place. Numbers are big-endian, as nf_tables wants them.
type attrs struct{ b []byte }

func (a *attrs) bytes(kind uint16, data []byte) {
	a.b = binary.NativeEndian.AppendUint16(a.b, uint16(4+len(data)))
	a.b = binary.NativeEndian.AppendUint16(a.b, kind)
	a.b = append(a.b, data...)
	for len(a.b)%4 != 0 {
		a.b = append(a.b, 0)
	}
}

func (a *attrs) text(kind uint16, s string) { a.bytes(kind, append([]byte(s), 0)) }

func (a *attrs) u32(kind uint16, v uint32) {
	a.bytes(kind, binary.BigEndian.AppendUint32(make([]byte, 0, 4), v))
}

func (a *attrs) u64(kind uint16, v uint64) { a.bytes(kind, binary.BigEndian.AppendUint64(nil, v)) }

// nest appends an attribute that contains those that inner appends.
func (a *attrs) nest(kind uint16, inner func()) {
	at := len(a.b)
	a.b = binary.NativeEndian.AppendUint16(a.b, 0)
	a.b = binary.NativeEndian.AppendUint16(a.b, kind|unix.NLA_F_NESTED)
	inner()
	binary.NativeEndian.PutUint16(a.b[at:], uint16(len(a.b)-at))
}

// expr appends an expression as an element of a list. It encodes the kinds that make up most of a large policy itself, because expr.Marshal
// allocates for every attribute and would make writing such a policy a third slower. The bytes are those of expr.Marshal.
func (a *attrs) expr(family Family, e expr.Any) error {
	named := func(name string, write func()) {
		a.nest(unix.NFTA_LIST_ELEM, func() {
			a.text(unix.NFTA_EXPR_NAME, name)
			a.nest(unix.NFTA_EXPR_DATA, write)
		})
	}
	switch e := e.(type) {
	case *expr.Payload:
		if e.OperationType == expr.PayloadLoad {
			named("payload", func() {
				a.u32(unix.NFTA_PAYLOAD_DREG, e.DestRegister)
				a.u32(unix.NFTA_PAYLOAD_BASE, uint32(e.Base))
				a.u32(unix.NFTA_PAYLOAD_OFFSET, e.Offset)
				a.u32(unix.NFTA_PAYLOAD_LEN, e.Len)
			})
			return nil
		}
	case *expr.Cmp:
		named("cmp", func() {
			a.u32(unix.NFTA_CMP_SREG, e.Register)
			a.u32(unix.NFTA_CMP_OP, uint32(e.Op))
			a.value(unix.NFTA_CMP_DATA, e.Data)
		})
		return nil
	case *expr.Immediate:
		named("immediate", func() {
			a.u32(unix.NFTA_IMMEDIATE_DREG, e.Register)
			a.value(unix.NFTA_IMMEDIATE_DATA, e.Data)
		})
		return nil
	case *expr.Verdict:
		named("immediate", func() {
			a.u32(unix.NFTA_IMMEDIATE_DREG, unix.NFT_REG_VERDICT)
			a.verdict(unix.NFTA_IMMEDIATE_DATA, e)
		})
		return nil
	}
	data, err := expr.Marshal(byte(family), e)
	a.bytes(unix.NFTA_LIST_ELEM|unix.NLA_F_NESTED, data)
	return err
}

func (a *attrs) value(kind uint16, data []byte) {
	a.nest(kind, func() { a.bytes(unix.NFTA_DATA_VALUE, data) })
}

func (a *attrs) verdict(kind uint16, v *expr.Verdict) {
	a.nest(kind, func() {
		a.nest(unix.NFTA_DATA_VERDICT, func() {
			a.u32(unix.NFTA_VERDICT_CODE, uint32(v.Kind))
			if v.Chain != "" {
				a.text(unix.NFTA_VERDICT_CHAIN, v.Chain)
			}
		})
	})
}
