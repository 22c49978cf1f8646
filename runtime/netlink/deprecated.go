package netlink

import "weave.example/weave/runtime"

// CheckIntercept returns an error if the kernel lacks what [Host.Intercept] needs.
//
// Deprecated: Use [Scratch.Queries].
func CheckIntercept() error {
	s, err := NewScratch()
	if err != nil {
		return err
	}
	defer s.Close()
	return s.Queries()
}

// TakesLong reports that a namespace is to get no TCP packets above 64 KB.
//
// Deprecated: weave makes no such packets.
func (h *Host) TakesLong(t runtime.Target, size int) (takes bool, forwarded uint64, err error) {
	return false, 0, nil
}
