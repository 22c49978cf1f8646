package node

func (n *node) openTrace() {}
