package netlink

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
