package networks

import "slices"

// Get returns the network with this ID, or else the usable network with this name. It returns nil if there is none.
func (v *View) Get(which string) *Status {
	for i := range v.Networks {
		if s := &v.Networks[i]; s.ID == which || slices.Contains(s.Aliases, which) {
			return s
		}
	}
	for i := range v.Networks {
		if s := &v.Networks[i]; s.Name == which && s.Fault == "" {
			return s
		}
	}
	return nil
}
