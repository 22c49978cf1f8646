package networks

// Status is a network with its current state.
//
// Deprecated: Use [Network], which includes the state.
type Status = Network

// Get returns the network with this ID, or else the usable network with this name. It returns nil if there is none.
//
// Deprecated: Call [List.Get] on v.Networks.
func (v *View) Get(which string) *Status { return v.Networks.Get(which) }
