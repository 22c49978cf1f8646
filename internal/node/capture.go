package node

func (n *node) openCapture() {}
