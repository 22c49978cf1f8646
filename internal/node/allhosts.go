package node

func (n *node) openAllHosts() {}
