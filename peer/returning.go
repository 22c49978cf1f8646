package peer

// CapReturning means that the peer is ephemeral and may have been forgotten, so others may have its addresses by now. Hosts that have lost
// it take no state and no frames from it until it drops the bit.
const CapReturning = CapLoans << 1

// Returning sets or drops CapReturning in our record. The next Hello has the change.
type Returning struct{ Is bool }

func (Returning) input() {}

// Returning reports whether the peer has CapReturning.
func (p *PeerView) Returning() bool { return p.Capabilities&CapReturning != 0 }

func (m *Mesh) setReturning(is bool) {
	m.cfg.Capabilities &^= CapReturning
	if is {
		m.cfg.Capabilities |= CapReturning
	}
	m.publishOwn()
}
