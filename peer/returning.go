package peer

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
