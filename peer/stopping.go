package peer

// Stopping sets CapStopping in our record.
type Stopping struct{}

func (Stopping) input() {}

func (m *Mesh) setStopping() {
	m.cfg.Capabilities |= CapStopping
	m.publishOwn()
}
