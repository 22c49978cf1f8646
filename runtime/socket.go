package runtime

// SocketKind holds the arguments of socket(2).
type SocketKind struct{ Domain, Type, Protocol int }

// Traffic counts the bytes of Ethernet frames that were sent and received.
type Traffic struct{ Sent, Received uint64 }
